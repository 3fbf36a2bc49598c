"""Run a directory of PromQL test scripts, in Prometheus' format, against DSDB.

    python -m tests.reference.promql.scripts DIRECTORY [--url http://localhost:8088]

Series are loaded by remote write, into a new database after each ``clear``, and queries are sent over HTTP. Prints each
stable case that fails, and a table. The exit status is 1 if such a case fails; differences in warnings, infos and
error messages are only counted.
"""

from __future__ import annotations

import argparse
import contextlib
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.reference.promql.api import Api, Labels, Result, format_labels, series_difference
from tests.reference.promql.categories import EXPERIMENTAL, NATIVE, STABLE, category
from tests.reference.promql.notation import Clear, Eval, Load, ScriptError, parse
from tests.reference.promql.servers import new_database, running_node, running_prometheus

_TOLERANCE = 1e-6
_MINUTE_MS = 60_000
_DEPENDS_ON_RANGE = re.compile(r"\b(start|end|range|step)\s*\(")
_COLUMNS = (
    "cases",
    "native",
    "nat. passed",
    "experimental",
    "exp. passed",
    "stable",
    "passed",
    "failed",
    "annotations",
)


@dataclass(frozen=True)
class Outcome:
    """The outcome of a case. ``failure`` describes a wrong result, and ``annotation`` a wrong message."""

    script: Path
    case: Eval
    category: str
    failure: str | None = None
    annotation: str | None = None

    def __str__(self) -> str:
        return f"{self.script.name}:{self.case.line}: {self.case.query}\n    {self.failure or self.annotation}"


def is_close(a: float, b: float) -> bool:
    """Compare with the relative tolerance of Prometheus' test runner. Zero and infinities must be exact."""
    return abs(a - b) < _TOLERANCE * min(abs(a) + abs(b), sys.float_info.max)


def result_failure(case: Eval, result: Result) -> str | None:
    """Describe how a result differs from the expected result, or return None."""
    if result.kind == "error":
        return None if "fail" in case.expects and result.is_rejected else f"error {result.status}: {result.text}"
    if "fail" in case.expects:
        return "expected an error, but the query succeeded"
    # The scripts may write a scalar result as a series without labels.
    if result.kind != case.kind and (case.kind, result.kind) != ("vector", "scalar"):
        return f"expected a {case.kind}, got a {result.kind}"
    if result.text != case.string:
        return f"expected {case.string!r}, got {result.text!r}"
    if difference := series_difference(case.series, result.series, is_close):
        return difference
    order = [labels for labels, _ in result.series]
    if "ordered" in case.expects and order != [labels for labels, _ in case.series]:
        return "wrong order: " + " ".join(map(format_labels, order))
    if case.steps[2] and order != sorted(order):
        return "the series of a range query are not sorted by labels"
    return None


def annotation_failure(case: Eval, result: Result) -> str | None:
    """Describe how the warnings, infos or error message differ from the expected ones, or return None."""
    errors = [re.sub(r'^invalid parameter "query": ', "", result.text)] if result.kind == "error" else []
    for kind, messages in (("warn", result.warnings), ("info", result.infos), ("fail", errors)):
        if f"no_{kind}" in case.expects and messages:
            return f"expected no_{kind}, got {messages}"
        if kind in case.expects:
            patterns = case.expects[kind] or [""]
            matches = [[bool(re.search(pattern, message)) for message in messages] for pattern in patterns]
            if not all(map(any, matches)) or not all(map(any, zip(*matches, strict=True))):
                wanted = " ".join(patterns).replace("\\ ", " ")
                return f"expected {kind} {wanted}, got {list(messages)}"
    return None


def range_failure(api: Api, case: Eval) -> str | None:
    """Repeat an instant query as the middle step of a range query, which must return the same values."""
    if case.kind not in ("vector", "scalar") or "fail" in case.expects or _DEPENDS_ON_RANGE.search(case.query):
        return None
    at_ms = case.steps[0]
    result = api.range(case.query, at_ms - _MINUTE_MS, at_ms + _MINUTE_MS, _MINUTE_MS)
    if result.kind == "error":
        return f"as a range query: error {result.status}: {result.text}"
    middle = [(labels, [sample]) for labels, samples in result.series for sample in samples if sample[0] == at_ms]
    difference = series_difference(case.series, middle, is_close)
    return difference and f"as a range query: {difference}"


def run_case(api: Api, case: Eval) -> tuple[str | None, str | None]:
    """Return the difference in the result and, if there is none, the difference in the annotations."""
    result = api.range(case.query, *case.steps) if case.steps[2] else api.instant(case.query, case.steps[0])
    failure = result_failure(case, result) or range_failure(api, case)
    return failure, None if failure else annotation_failure(case, result)


def run_script(path: Path, empty_database: Callable[[], contextlib.AbstractContextManager[Api]]) -> Iterator[Outcome]:
    """Run a script and yield the outcome of each case. Raise ScriptError if the script is invalid."""
    api: Api | None = None
    histograms: set[Labels] = set()
    with contextlib.ExitStack() as stack:
        for command in parse(path.read_text()):
            if isinstance(command, Clear):
                stack.close()
                api, histograms = None, set()
                continue
            api = api or stack.enter_context(empty_database())
            if isinstance(command, Load):
                histograms |= command.histograms
                api.write(command.series.items())
            else:
                yield Outcome(path, command, category(path.stem, command, histograms), *run_case(api, command))


def table_row(name: str, outcomes: Sequence[Outcome]) -> str:
    stable, native, experimental = (
        [one for one in outcomes if one.category == kind] for kind in (STABLE, NATIVE, EXPERIMENTAL)
    )
    failed = sum(bool(one.failure) for one in stable)
    counts = (
        *(len(outcomes), len(native), sum(not one.failure for one in native)),
        *(len(experimental), sum(not one.failure for one in experimental)),
        *(len(stable), len(stable) - failed, failed, sum(bool(one.annotation) for one in stable)),
    )
    return f"{name:22}" + "".join(f"{count:>13}" for count in counts)


def options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("path", type=Path, help="a directory with *.test files, or one file")
    server = parser.add_mutually_exclusive_group()
    server.add_argument("--url", help="use this running DSDB node instead of starting one")
    server.add_argument("--prometheus", action="store_true", help="run the scripts against the installed Prometheus")
    parser.add_argument("--host", default="127.0.0.1", help="the loopback address of the server that is started")
    parser.add_argument("--experimental", action="store_true", help="also print the experimental cases that fail")
    return parser.parse_args()


def main() -> int:
    chosen = options()
    paths = [chosen.path] if chosen.path.is_file() else sorted(chosen.path.glob("*.test"))
    if not paths:
        sys.exit(f"{chosen.path} contains no *.test files")
    outcomes: list[Outcome] = []
    is_invalid = False
    with contextlib.ExitStack() as stack:
        if chosen.prometheus:
            empty_database = partial(running_prometheus, chosen.host)
        else:
            empty_database = partial(new_database, chosen.url or stack.enter_context(running_node(chosen.host)))
        for path in paths:
            try:
                outcomes += run_script(path, empty_database)
            except ScriptError as error:
                is_invalid = True
                print(f"INVALID {path.name}: {error}")
    shown = [one for one in outcomes if one.category != EXPERIMENTAL or chosen.experimental]
    print(*(f"ANNOTATION {one}" for one in shown if one.annotation), sep="\n")
    print(*(f"FAILED {one}" for one in shown if one.failure), sep="\n")
    print(f"{'script':22}" + "".join(f"{column:>13}" for column in _COLUMNS))
    for path in paths:
        print(table_row(path.stem, [one for one in outcomes if one.script == path]))
    print(table_row("all", outcomes))
    for kind in (STABLE, NATIVE):
        passed = [not one.failure for one in outcomes if one.category == kind]
        print(f"{sum(passed)} of {len(passed)} {kind} cases passed ({sum(passed) / max(len(passed), 1):.1%})")
    return 1 if is_invalid or any(one.failure for one in outcomes if one.category != EXPERIMENTAL) else 0


if __name__ == "__main__":
    sys.exit(main())

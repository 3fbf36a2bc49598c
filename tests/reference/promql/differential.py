"""Compare DSDB with Debian's Prometheus on random PromQL expressions over identical, irregular data.

    python -m tests.reference.promql.differential --seed 7 --count 3000

Each expression is sent as an instant query and as a range query. A difference is reported for the smallest
subexpression that shows it. The seed determines the data and the queries.
"""

from __future__ import annotations

import argparse
import contextlib
import math
import random
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from tests.reference.promql import dataset
from tests.reference.promql.api import Api, Result, series_difference
from tests.reference.promql.generator import Expression, Generator
from tests.reference.promql.notation import Steps
from tests.reference.promql.servers import new_database, running_node, running_prometheus

_FLUSH_EARLY = {"data": ['cache-snapshot-write-cold-duration = "2s"']}
"""With this setting, the first queries read from memory and the later queries read from segment files."""


def is_close(a: float, b: float) -> bool:
    """Allow for rounding errors. The absolute tolerance is for terms that cancel each other."""
    return math.isclose(a, b, rel_tol=1e-9, abs_tol=1e-10)


def result_difference(expected: Result, actual: Result) -> str | None:
    """Describe how DSDB's result differs from Prometheus' result. Error messages and annotations are not compared."""
    if (expected.status, expected.kind) != (actual.status, actual.kind):
        return "expected {}, got {}".format(*(f"{one.status} {one.kind} {one.text}" for one in (expected, actual)))
    return series_difference(expected.series, actual.series, is_close)


def _values(result: Result) -> list[str]:
    return [str(samples[0][1] + 0.0) for _, samples in result.series]


@dataclass
class Comparison:
    """Two servers with the same data. ``outcomes`` counts Prometheus' responses, to show what a run has tested."""

    prometheus: Api
    dsdb: Api
    outcomes: Counter[str] = field(default_factory=Counter)

    def difference(self, expression: Expression, steps: Steps) -> str | None:
        expected, actual = (
            api.range(text, *steps) if steps[2] else api.instant(text, steps[0])
            for api, text in ((self.prometheus, expression.for_prometheus), (self.dsdb, expression.for_dsdb))
        )
        self.outcomes["rejected" if expected.kind == "error" else "with data" if expected.series else "empty"] += 1
        if found := result_difference(expected, actual):
            return found
        if expected.kind == "vector" and expression.text.startswith("sort") and _values(expected) != _values(actual):
            return f"expected the order {_values(expected)}, got {_values(actual)}"
        return None

    def report(self, expression: Expression, steps: Steps) -> str | None:
        """Describe the difference of the smallest subexpression that differs, or return None."""
        if not (found := self.difference(expression, steps)):
            return None
        inner = next(filter(None, (self.report(part, steps) for part in expression.parts)), None)
        start_s, end_s, step_s = (time_ms // 1000 for time_ms in steps)
        times = f"start={start_s} end={end_s} step={step_s}" if step_s else f"time={start_s}"
        return inner or f"{expression.for_dsdb}\n    {times}\n    {found}"

    def run(self, seed: int, count: int) -> Iterator[str]:
        """Compare ``count`` expressions and yield a report for each expression that differs."""
        choose = random.Random(seed)
        for _ in range(count):
            expression = Generator(choose).expression()
            at_ms, start_ms = (choose.randint(dataset.START_S - 100, dataset.END_S + 200) * 1000 for _ in range(2))
            step_ms = choose.choice((1, 7, 15, 60, 97, 400)) * 1000
            end_ms = start_ms + choose.randint(0, 30 * step_ms // 1000) * 1000
            if found := self.report(expression, (at_ms, at_ms, 0)) or self.report(
                expression, (start_ms, end_ms, step_ms)
            ):
                yield found


@contextlib.contextmanager
def running_comparison(seed: int, host: str = "127.0.0.1", url: str | None = None) -> Iterator[Comparison]:
    """Start Prometheus and, unless there is a ``url``, a DSDB node. Load the data set of ``seed`` into both."""
    with contextlib.ExitStack() as stack:
        prometheus = stack.enter_context(running_prometheus(host))
        dsdb = stack.enter_context(new_database(url or stack.enter_context(running_node(host, _FLUSH_EARLY))))
        dataset.load(prometheus, seed)
        dataset.load(dsdb, seed)
        yield Comparison(prometheus, dsdb)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=1000)
    parser.add_argument("--url", help="use this running DSDB node instead of starting one")
    parser.add_argument("--host", default="127.0.0.1", help="the loopback address of the servers that are started")
    chosen = parser.parse_args()
    differences = 0
    with running_comparison(chosen.seed, chosen.host, chosen.url) as comparison:
        for report in comparison.run(chosen.seed, chosen.count):
            differences += 1
            print(report, flush=True)
    outcomes = ", ".join(f"{count} {name}" for name, count in comparison.outcomes.most_common())
    print(f"seed {chosen.seed}: {chosen.count} expressions, {differences} differ (queries: {outcomes})")
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())

"""Parses the format of Prometheus' PromQL test scripts.

    load 1m                               one sample per minute, starting at time 0
      requests{job="a"} 0+10x3 _ stale    0, 10, 20, 30, no sample, a stale marker

    eval instant at 3m requests * 2       or: eval range from 0 to 3m step 1m requests * 2
      expect no_warn                      or: fail, warn, info, no_info, ordered, string, range vector
      {job="a"} 60

    clear

An empty line or a comment ends a command. ``{{...}}`` is a native histogram.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from dataclasses import dataclass, field

from tests.reference.promql.api import STALE, Labels, Samples, labels_of
from tests.reference.promql.histograms import Histogram, of_classic

STRING = r"""(?:"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|`[^`]*`)"""
NAME = r"[a-zA-Z_:][\w:]*"
BRACES = rf"""\{{(?:{STRING}|[^{{}}"'`])*\}}"""
_MATCHER = re.compile(rf"({NAME}|{STRING})\s*(?:(=~|!~|!=|=)\s*({STRING}))?")
_SERIES = re.compile(rf"({NAME})?\s*({BRACES})?(@st)?(.*)")
_NUMBER = r"(?:(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?|inf|nan)"
_VALUES = re.compile(rf"(_|stale|[+-]?{_NUMBER})([+-]{_NUMBER})?(?:x(\d+))?", re.IGNORECASE)
_HISTOGRAMS = re.compile(r"\{\{([^}]*)\}\}(?:([+-])\{\{([^}]*)\}\})?(?:x(\d+))?")
_LOAD = re.compile(r"load(_with_nhcb)?\s+(\S+)")
_RANGE = r"from\s+(?P<start>\S+)\s+to\s+(?P<end>\S+)\s+step\s+(?P<step>\S+)"
_EVAL = re.compile(
    rf"eval(?:_(?P<mode>fail|warn|info|ordered))?\s+(?:instant(?:\s+at\s+(?P<at>\S+))?|range\s+{_RANGE})\s+(?P<query>.+)"
)
_EXPECT = re.compile(r"expect\s+(fail|warn|info|no_warn|no_info|ordered)(?:\s+(msg|regex):\s*(.*))?")
_UNITS_MS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000, "y": 31_536_000_000}

Steps = tuple[int, int, int]
"""The start, end and step in milliseconds."""


class ScriptError(Exception):
    """A script has a syntax error."""


@dataclass
class Clear:
    """Removes all loaded series."""


@dataclass
class Load:
    """Adds series. ``histograms`` lists the series with native histogram samples."""

    series: dict[Labels, Samples] = field(default_factory=dict)
    histograms: set[Labels] = field(default_factory=set)


@dataclass
class Eval:
    """A query and its expected result. The step of an instant query is 0.

    ``expects`` maps each expectation, such as "warn", to the regular expressions for its messages.
    """

    line: int
    query: str
    steps: Steps
    expects: dict[str, list[str]] = field(default_factory=dict)
    series: list[tuple[Labels, Samples]] = field(default_factory=list)
    kind: str = "vector"
    string: str = ""
    expects_histograms: bool = False


def duration_ms(text: str) -> int:
    if re.fullmatch(r"-?[\d.]+", text):
        return round(float(text) * 1000)
    if not re.fullmatch(r"(\d+(ms|[smhdwy]))+", text):
        raise ValueError(f"invalid duration {text!r}")
    return sum(int(count) * _UNITS_MS[unit] for count, unit in re.findall(r"(\d+)(ms|[smhdwy])", text))


def unquote(text: str) -> str:
    """Return the value of a PromQL string literal. A name without quotes is returned unchanged."""
    if text[0] == "`":
        return text[1:-1]
    return ast.literal_eval(text) if text[0] in "\"'" else text


def matchers(name: str | None, braces: str | None) -> list[tuple[str, str, str]]:
    """Return the label name, operator and value of each matcher of a selector."""
    found = [("__name__", "=", name)] if name else []
    for label, operator, value in _MATCHER.findall(braces or ""):
        found.append((unquote(label), operator, unquote(value)) if operator else ("__name__", "=", unquote(label)))
    return found


def expand(text: str, start_ms: int, step_ms: int) -> Samples:
    """Return the samples of a value list such as ``1 2+3x4 _x2 stale``."""
    values: list[float | None] = []
    for word in re.findall(r"(?:\{\{[^}]*\}\}|\S)+", text):
        if found := _HISTOGRAMS.fullmatch(word):
            values.append(Histogram.parse(found[1]))
            for _ in range(int(found[4] or 0)):
                values.append(
                    values[-1].plus(Histogram.parse(found[3]), int(f"{found[2]}1")) if found[2] else values[-1]
                )
            continue
        if not (found := _VALUES.fullmatch(word)):
            raise ValueError(f"invalid value {word!r}")
        first, increment, count = found.groups()
        if first == "_":
            values += [None] * int(count or 1)
            continue
        value = STALE if first == "stale" else float(first)
        for _ in range(int(count or 0) + 1):
            values.append(value)
            value = value + float(increment) if increment else value
    return [(start_ms + index * step_ms, value) for index, value in enumerate(values) if value is not None]


def _series(line: str, start_ms: int, step_ms: int) -> tuple[Labels, Samples]:
    found = _SERIES.fullmatch(line)
    assert found
    name, braces, start_times, values = found.groups()
    labels = labels_of({label: value for label, _, value in matchers(name, braces) if value})
    if start_times:
        return labels, []
    return labels, expand(values, start_ms, step_ms)


def _load(header: re.Match[str], lines: list[str]) -> Load:
    load = Load()
    for line in lines:
        labels, samples = _series(line, 0, duration_ms(header[2]))
        if "{{" in line:
            load.histograms.add(labels)
        if samples:
            load.series[labels] = samples
    if header[1]:
        _add_custom_histograms(load)
    return load


def _add_custom_histograms(load: Load) -> None:
    """Add each classic histogram again as a native histogram with custom buckets."""
    counts = {}
    for labels, samples in load.series.items():
        named = dict(labels)
        if re.fullmatch(rf"(?i)[+-]?{_NUMBER}", bound := named.pop("le", "")) and named["__name__"].endswith("_bucket"):
            own = counts.setdefault(labels_of(named | {"__name__": named["__name__"].removesuffix("_bucket")}), {})
            for time_ms, value in samples:
                own.setdefault(time_ms, {}).setdefault(float(bound), value)
    for labels, own in counts.items():
        sums = dict(load.series.get(labels_of(dict(labels) | {"__name__": dict(labels)["__name__"] + "_sum"}), ()))
        load.histograms.add(labels)
        load.series[labels] = [(time, one) for time in sorted(own) if (one := of_classic(own[time], sums.get(time, 0)))]


def _steps(found: re.Match[str]) -> Steps:
    return duration_ms(found["start"]), duration_ms(found["end"]), duration_ms(found["step"])


def _eval(number: int, header: re.Match[str], lines: list[str]) -> Eval:
    at_ms = duration_ms(header["at"] or "0")
    steps = _steps(header) if header["step"] else (at_ms, at_ms, 0)
    case = Eval(number, header["query"], steps, kind="matrix" if header["step"] else "vector")
    if header["mode"]:
        case.expects[header["mode"]] = []
    for line in lines:
        line = re.sub(r"^expected_fail_message\s", "expect fail msg:", line)
        line = re.sub(r"^expected_fail_regexp\s", "expect fail regex:", line)
        if found := _EXPECT.fullmatch(line):
            patterns = case.expects.setdefault(found[1], [])
            if found[2]:
                patterns.append(found[3] if found[2] == "regex" else rf"^{re.escape(found[3])}( \(\d+:\d+\))?$")
        elif found := re.fullmatch(rf"expect\s+string\s+({STRING})", line):
            case.kind, case.string = "string", unquote(found[1])
        elif found := re.fullmatch(rf"expect\s+range\s+vector\s+{_RANGE}", line):
            case.kind, steps = "matrix", _steps(found)
        elif re.fullmatch(rf"[+-]?{_NUMBER}", line, re.IGNORECASE):
            case.kind = "scalar"
            case.series.append(((), [(at_ms, float(line))]))
        else:
            labels, samples = _series(line, steps[0], steps[2])
            case.expects_histograms |= "{{" in line
            if samples:
                case.series.append((labels, samples))
    return case


def _blocks(text: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the line number and the lines of each command."""
    block: list[str] = []
    for number, raw in enumerate([*text.split("\n"), ""], 1):
        line = raw.strip()
        if block and (not line or line.startswith("#") or block == ["clear"]):
            yield number - len(block), block
            block = []
        if line and not line.startswith("#"):
            block.append(line)


def parse(text: str) -> list[Clear | Load | Eval]:
    """Return the commands of a script. Raise ScriptError if it is invalid."""
    commands: list[Clear | Load | Eval] = []
    for number, (first, *rest) in _blocks(text):
        try:
            if first == "clear":
                commands.append(Clear())
            elif header := _LOAD.fullmatch(first):
                commands.append(_load(header, rest))
            elif header := _EVAL.fullmatch(first):
                commands.append(_eval(number, header, rest))
            else:
                raise ValueError(f"unknown command {first!r}")
        except (ValueError, SyntaxError) as error:
            raise ScriptError(f"command at line {number}: {error}") from error
    return commands

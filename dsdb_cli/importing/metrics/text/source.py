"""The import source for a file of metrics.

The two formats look alike, but OpenMetrics has timestamps in seconds and ends with ``# EOF``, whereas Prometheus' text
format has milliseconds. The file is therefore read to its end before anything is imported.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import numpy as np

from dsdb_cli.importing.implausible_times import implausible_time
from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.metrics.batches import Batcher
from dsdb_cli.importing.metrics.selectors import parse_selector, selects
from dsdb_cli.importing.metrics.series import MS, Labels, Series, time_text
from dsdb_cli.importing.metrics.text import grammar
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import OUTSIDE_TIME_RANGE, InputProblem, Item, Note, Points, Skipped, SourceError
from dsdb_cli.importing.text_input import text_chunks
from dsdbd.limits import MAX_LINE_BYTES
from dsdbd.model.metric_description import MetricDescription
from dsdbd.model.timestamps import PRECISION_NS

_EXAMINED_LINES = 100
_MIN_TEXT_MS = 10**10
"""Without ``# EOF``, a smaller timestamp (before May 1970) is more likely to be in seconds."""
_NOT_MATCHED = "in other series"
_TRUNCATED = "the file may be truncated"


def recognise(found: Input) -> bool:
    """Return True if the first lines of the input are mostly samples."""
    lines = [text for line in found.head.split(b"\n") if (text := line.strip())]
    samples = [grammar.SAMPLE.fullmatch(line) for line in [one for one in lines if one[:1] != b"#"][:_EXAMINED_LINES]]
    is_marked = any(line == grammar.END or grammar.DESCRIPTION.fullmatch(line) for line in lines)
    valid = [one[1] for one in samples if one]
    if is_marked or any(b"{" in series for series in valid):
        return 4 * len(valid) >= len(samples)
    return bool(valid) and len(valid) == len(samples)  # otherwise, it may be a table with a header


def open_source(found: Input, options: SourceOptions) -> MetricFile:
    """Return the source for a file of metrics."""
    return MetricFile(found.path, options)


class MetricFile:
    """An import source that reads OpenMetrics or Prometheus' text format."""

    def __init__(self, path: Path, options: SourceOptions) -> None:
        self._path = path
        self._options = options
        self._batcher = Batcher(str(path), options)
        self._selector = parse_selector(options.metrics.match)
        self._is_open_metrics, self._is_complete = _find_end(path)
        self._precision = options.precision or ("s" if self._is_open_metrics else "ms")
        self._notes: dict[str, str] = {}
        self._family = MetricDescription("", "unknown", "", "")

    def read(self, after: str = "") -> Iterator[Item]:
        """Yield the samples and descriptions of the file, resuming after the position ``after``."""
        kind = "OpenMetrics" if self._is_open_metrics else "Prometheus text format"
        yield Note(f"{self._path}: {kind}, timestamps in {self._precision}")
        offset, number, family = json.loads(after) if after else (0, 1, self._family)
        self._notes, self._family, rest = {}, MetricDescription(*family), b""
        for chunk, share in text_chunks(self._path, offset):
            *lines, rest = (rest + chunk).split(b"\n")
            items = list(self._items(lines, number))
            offset, number = offset + sum(map(len, lines)) + len(lines), number + len(lines)
            batches = [replace(one, read=share, ordered=True) for one in items if isinstance(one, Points)]
            yield from (item for item in items if not isinstance(item, Points))
            yield from batches[:-1]
            yield from (replace(one, position=json.dumps([offset, number, self._family])) for one in batches[-1:])
            if len(rest) > MAX_LINE_BYTES:
                raise SourceError(f"{self._path}:{number}: the line exceeds 1 MB. Check the file's line endings.")
        if (rest := rest.strip()) and rest != grammar.END:
            cause = f"the last line does not end with a line break, so {_TRUNCATED}"
            if b"\r" in rest:
                cause = "the lines end with carriage returns; convert them to line feeds"
            yield InputProblem(f"{self._path}:{number}", cause, int(rest[:1] != b"#"), rest.decode(errors="replace"))
        elif self._is_open_metrics and not self._is_complete:
            yield InputProblem(str(self._path), f'the last line is not "# EOF", so {_TRUNCATED}')

    def _items(self, lines: list[bytes], first_number: int) -> Iterator[Item]:
        by_labels: dict[Labels, Series] = {}
        by_text: dict[bytes, Series] = {}
        times: dict[bytes | None, int] = {}
        described: dict[str, MetricDescription] = {}
        shown = len(self._notes)
        for number, line in enumerate(map(bytes.strip, lines), first_number):
            try:
                if sample := grammar.SAMPLE.fullmatch(line):
                    name, value, time, exemplar = sample.groups()
                    if (time_ms := times.get(time)) is None:
                        time_ms = times[time] = self._time_ms(time, number)
                    if (series := by_text.get(name)) is None:
                        labels = grammar.parse_labels(name)
                        series = by_text[name] = by_labels.setdefault(labels, Series(labels, [], [], []))
                    series.time_ms.append(time_ms)
                    series.values.append(float(value))
                    if exemplar:
                        self._notes["exemplars"] = "Not copied: exemplars, which DSDB does not store."
                elif description := grammar.DESCRIPTION.fullmatch(line):
                    self._describe(*description.groups(b""))
                    described[self._family.name] = self._family
                elif line and not line.startswith(b"#"):
                    raise ValueError('invalid sample; expected name{label="value"}, a number and an optional timestamp')
            except ValueError as error:
                yield InputProblem(f"{self._path}:{number}", str(error), 1, line.decode(errors="replace"))
        if odd := implausible_time(np.array(list(times.values()), np.int64) * MS, self._options.now_ns):
            self._notes.setdefault("unit", f"{self._path}: warning: {odd[1]}. If that is wrong, use -precision.")
        yield from map(Note, list(self._notes.values())[shown:])
        yield from self._batcher.described(list(described.values()))
        yield from self._selected(list(by_labels.values()))

    def _selected(self, found: list[Series]) -> Iterator[Item]:
        skipped: Counter[str] = Counter()
        kept = []
        for series in found:
            if selects(self._selector, series.labels):
                part = series.within(-(-self._options.since_ns // MS), self._options.to_ns // MS + 1)
                skipped[OUTSIDE_TIME_RANGE] += len(series.time_ms) - len(part.time_ms)
                if part.time_ms:
                    kept.append(part)
            else:
                skipped[_NOT_MATCHED] += len(series.time_ms)
        yield from (Skipped(reason, rows) for reason, rows in skipped.items() if rows)
        yield from self._batcher.batches(kept)

    def _describe(self, keyword: bytes, metric: bytes, content: bytes) -> None:
        name = grammar.unquoted(metric).decode(errors="replace")
        if name != self._family.name:
            self._family = MetricDescription(name, "unknown", "", "")
        text = grammar.unescaped(content.strip()).decode(errors="replace")
        self._family = self._family._replace(**{keyword.decode().lower(): text})

    def _time_ms(self, text: bytes | None, number: int) -> int:
        if text is None:
            now_ms = self._options.now_ns // MS
            note = f"{self._path}:{number}: samples without a timestamp are stored at {time_text(now_ms)}."
            self._notes.setdefault("now", note)
            return now_ms
        time_ms = grammar.parse_time_ms(text, PRECISION_NS[self._precision])
        if not self._is_open_metrics and not self._options.precision and 0 <= time_ms < _MIN_TEXT_MS:
            raise SourceError(
                f"{self._path}:{number}: the timestamp {text.decode()} seems to be in seconds, as in OpenMetrics, but "
                f'"# EOF" is missing, so {_TRUNCATED}. Copy it again, or import it as it is with -precision s (or ms).'
            )
        return time_ms


def _find_end(path: Path) -> tuple[bool, bool]:
    """Return whether a file has the line ``# EOF``, and whether it ends with it. Concatenated files have several."""
    has_end, is_last, tail = False, False, b"\n"
    for chunk, _ in text_chunks(path):
        tail = tail[-len(grammar.END) - 1 :] + chunk
        has_end = has_end or b"\n" + grammar.END in tail
        if chunk.strip():
            is_last = tail.rstrip().endswith(grammar.END)
    return has_end or is_last, is_last

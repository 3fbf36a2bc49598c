"""Reads a source without writing, and reports what an import would store."""

from __future__ import annotations

from dataclasses import replace
from itertools import islice

from dsdb_cli.importing.definitions import without_password
from dsdb_cli.importing.import_run import shown_location
from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.lines import each_line, parse_body
from dsdb_cli.importing.metrics.batches import MetricPoints
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.reconciling.ledger import Ledger
from dsdb_cli.importing.report import Report, summary
from dsdb_cli.importing.saved_position import Progress
from dsdb_cli.importing.source import Checkpoint, Countable, Definition, InputProblem, Note, Points
from dsdbd.errors import DSDBError
from dsdbd.model.line_protocol.parser import parse_lines
from dsdbd.model.point_sets import times_of
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, format_rfc3339nano

_SAMPLE_POINTS = 3
_MAX_SAMPLE_CHARS = 500


def dry_run(location: str, options: SourceOptions) -> bool:
    """Print a source's notes, time range, sample points and row counts. Return True if there were no errors."""
    source = open_source(location, options)
    is_file = not isinstance(source, Countable)
    report, progress, preview, ledger = Report(), Progress(), _Preview(), Ledger()
    points = 0
    for item in source.read():
        if isinstance(item, Points):
            batch = replace(item, parsed=item.columns())
            preview.add(batch)
            valid = ledger.add(batch) if is_file else item.count
            progress.accepted += valid
            progress.rejected += item.count - valid
            if valid < item.count:
                _report_malformed(report, item, item.count - valid)
            report.progress(progress.accepted, item.read, 0.0)
        elif isinstance(item, Checkpoint):
            points += ledger.keys.count_distinct()
            ledger.clear()
        elif isinstance(item, InputProblem):
            progress.reject(item.rows)
            report.print_error(item.place, item.cause, item.text, max(1, item.rows))
        elif isinstance(item, Definition):
            for one in item.fallback if item.is_check else (item,):
                report.say(without_password(one.statement) if isinstance(one, Definition) else one.text)
        elif isinstance(item, Note):
            report.say(item.text)
        else:
            progress.skip(item.reason, item.rows)
    points += ledger.keys.count_distinct()
    report.finish()
    for line in preview.lines():
        report.say(line)
    progress.duplicates = progress.accepted - points
    counts = summary(progress, "would be stored", is_verified=is_file)
    report.say(f"{shown_location(location)}: {counts} Nothing was written.")
    return not progress.rejected and not progress.errors


def _report_malformed(report: Report, points: Points, count: int) -> None:
    """Report the lines of a batch that the cluster would not be able to parse."""
    try:
        parsed = parse_lines(points.body, precision=points.precision, default_time_ns=0)
        errors = (*parsed.errors, *parsed.conflicts)
    except DSDBError:
        errors = ()
    for error in errors:
        report.print_error(points.place(error.line_number - 1, error.line_number - 1), error.reason, error.text)
    if count > len(errors):
        report.print_error("rejected", "invalid line protocol", count=count - len(errors))


class _Preview:
    """The time range and the first points of a source."""

    def __init__(self) -> None:
        self._first_ns, self._last_ns = MAX_TIME_NS, MIN_TIME_NS
        self._samples: list[str] = []

    def add(self, points: Points) -> None:
        """Update the time range and the sample points with a batch."""
        times = times_of(points.columns())
        self._first_ns = int(times.min(initial=self._first_ns))
        self._last_ns = int(times.max(initial=self._last_ns))
        if isinstance(points, MetricPoints):
            examples = islice(points.examples(), _SAMPLE_POINTS - len(self._samples))
            self._samples += [f"  {example[:_MAX_SAMPLE_CHARS]}" for example in examples]
        for line in each_line(points.body):
            if len(self._samples) == _SAMPLE_POINTS:
                break
            if line.text and not line.text.startswith(b"#"):
                point = line.text.decode(errors="replace").rpartition(" ")[0]
                own = times_of(parse_body(line.text, points.precision))
                if len(own):
                    shortened = point if len(point) <= _MAX_SAMPLE_CHARS else f"{point[:_MAX_SAMPLE_CHARS]}…"
                    self._samples.append(f"  {format_rfc3339nano(int(own[0]))} {shortened}")

    def lines(self) -> list[str]:
        """Return the output lines that show the time range and the sample points."""
        if not self._samples:
            return []
        first, last = format_rfc3339nano(self._first_ns), format_rfc3339nano(self._last_ns)
        return [f"Time range: {first} to {last}", "Sample points:", *self._samples]

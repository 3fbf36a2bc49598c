"""`dsdb -import`: the equivalent of `influx -import`, with the same flags and output.

Uses the `dsdb import` readers.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable
from dataclasses import dataclass

from dsdb_cli.errors import ConnectionFailed, RequestRejected, ShellError
from dsdb_cli.importing.definitions import define
from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.lines import each_line
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.pace import RateLimiter
from dsdb_cli.importing.source import Definition, InputProblem, Item, Note, Points
from dsdb_cli.importing.writes import write_lines
from dsdb_cli.server.client import Client
from dsdb_cli.terminal import shown_lines

PROGRESS_LINES = 100_000


@dataclass(frozen=True, slots=True)
class ImportOptions:
    """The options of `dsdb -import`. ``precision`` is the unit of the timestamps in the file."""

    path: str
    database: str = ""
    precision: str = "ns"
    consistency: str = "any"
    points_per_second: int = 0


class Importer:
    """Imports one file. ``commands`` counts statements; ``inserts`` and ``failed`` count points."""

    def __init__(self, client: Client, options: ImportOptions) -> None:
        self._client = client
        self._options = options
        self._pace = RateLimiter(options.points_per_second)
        self._started_ns = time.monotonic_ns()
        self._progress_at = PROGRESS_LINES
        self._refused_commands = 0
        self.commands = 0
        self.inserts = 0
        self.failed = 0

    def run(self) -> int:
        """Import the file and return the exit status, which is 1 if anything was rejected.

        Raises ShellError if the file cannot be read.
        """
        options = self._options
        if not options.path:
            raise ShellError("file argument required")
        if options.precision == "rfc3339":
            raise ShellError(
                "-import does not support -precision rfc3339, because import files have integer timestamps. Use "
                "h, m, s, ms, u or ns."
            )
        wanted = SourceOptions(database=options.database, precision=options.precision, selects=False)
        place = "the start"
        try:
            for item in open_source(options.path, wanted).read():
                if isinstance(item, Points) and item.line:
                    place = f"line {item.line}"
                self._take(item)
        except ConnectionFailed as error:
            raise ShellError(f"{error.message}\nStopped at {place} of {options.path}.") from error
        finally:
            self._summary()
        if self.failed:
            _log(f"{self.failed} point{'s were' if self.failed > 1 else ' was'} not inserted")
        return 1 if self.failed or self._refused_commands else 0

    def _take(self, item: Item) -> None:
        if isinstance(item, Points):
            for piece in self._pace.pieces(item):
                self._insert(piece)
        elif isinstance(item, Definition):
            self.commands += 1
            told = define(self._client, item.statement)
            if isinstance(told, InputProblem):
                self._refused_commands += 1
                _log(f"error: {told.cause}")
            elif told is not None:
                _log(told.text)
        elif isinstance(item, InputProblem):
            self.failed += max(1, item.rows)
            _log(f"error: {item.place}: {item.cause}" + (f": {item.text}" if item.text else ""))
        elif isinstance(item, Note):
            _log(item.text)

    def _insert(self, points: Points) -> None:
        try:
            written = write_lines(self._client, points, self._options.consistency)
        except RequestRejected as refused:
            _log(f"error writing batch: {refused.message.strip() or f'HTTP status {refused.status}'}")
            lines = [line.text for line in each_line(points.body)]
            _print_lines(text for text in lines if text and not text.startswith(b"#"))
            self.failed += points.count
        else:
            for line in written.lines:
                _log(f"error writing {points.file}:{points.line + line.number}: {line.cause}")
            _print_lines(line.text for line in written.lines)
            if written.refused > len(written.lines):
                _log(f"error writing batch: {written.refused - len(written.lines)} more lines like these")
            self.inserts += written.stored
            self.failed += written.refused
        if self.inserts + self.failed >= self._progress_at:
            self._progress()

    def _progress(self) -> None:
        lines = self.inserts + self.failed
        elapsed_ns = time.monotonic_ns() - self._started_ns
        rate = lines * 1_000_000_000 // max(1, elapsed_ns)
        _log(
            f"Processed {lines} lines.  Time elapsed: {go_duration(elapsed_ns)}.  Points per second (PPS): {rate}",
        )
        self._progress_at = (lines // PROGRESS_LINES + 1) * PROGRESS_LINES

    def _summary(self) -> None:
        if self.inserts + self.failed == 0:
            return
        _log(f"Processed {self.commands} commands")
        _log(f"Processed {self.inserts} inserts")
        _log(f"Failed {self.failed} inserts")


def _log(text: str) -> None:
    print(time.strftime("%Y/%m/%d %H:%M:%S"), shown_lines(text), file=sys.stderr, flush=True)


def _print_lines(lines: Iterable[bytes]) -> None:
    """Print rejected lines to standard output, so that the user can fix them and import them again."""
    sys.stdout.buffer.writelines(line + b"\n" for line in lines)
    sys.stdout.flush()


def go_duration(duration_ns: int) -> str:
    """Format a duration as Go does: ``1h2m3.5s``, ``56.740578415s``, ``1.5ms``, ``0s``."""
    if duration_ns < 1_000_000_000:
        for unit_ns, unit in ((1_000_000, "ms"), (1_000, "µs"), (1, "ns")):
            if duration_ns >= unit_ns:
                return _decimal(duration_ns, unit_ns) + unit
        return "0s"
    minutes, rest_ns = divmod(duration_ns, 60 * 1_000_000_000)
    hours, minutes = divmod(minutes, 60)
    text = f"{hours}h" if hours else ""
    if hours or minutes:
        text += f"{minutes}m"
    return text + _decimal(rest_ns, 1_000_000_000) + "s"


def _decimal(value: int, unit: int) -> str:
    whole, fraction = divmod(value, unit)
    digits = len(str(unit)) - 1
    return f"{whole}.{fraction:0{digits}d}".rstrip("0").rstrip(".") if fraction else str(whole)

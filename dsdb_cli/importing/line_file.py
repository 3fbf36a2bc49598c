"""Reads line protocol files, either plain or with the statements and headings of `influx_inspect export`.

::

    # DDL
    CREATE DATABASE metrics WITH NAME autogen
    # DML
    # CONTEXT-DATABASE: metrics
    # CONTEXT-RETENTION-POLICY: autogen
    cpu,host=a value=1 1439856000
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import astuple, dataclass
from itertools import islice
from pathlib import Path

from dsdb_cli.importing.database_options import ALTER_DATABASE
from dsdb_cli.importing.definitions import alter_shard_duration
from dsdb_cli.importing.heading_values import name_in_heading
from dsdb_cli.importing.implausible_times import implausible_time, modern_unit
from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.lines import (
    TOO_LARGE,
    complete_lines,
    each_line,
    parse_body,
    parse_plain,
    with_timestamps,
    within,
    without_large_unsigned,
)
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import (
    NOT_SELECTED,
    OUTSIDE_TIME_RANGE,
    Definition,
    InputProblem,
    Item,
    Note,
    Points,
    Skipped,
    SourceError,
)
from dsdb_cli.importing.tables.csv.delimiters import looks_like_table
from dsdb_cli.importing.text_input import text_chunks
from dsdbd.errors import RequestError
from dsdbd.model.columns import Points as Columns
from dsdbd.model.line_protocol.grammar import LineProblem, scan_point
from dsdbd.model.line_protocol.mixed_types import PREFIX, declared_types
from dsdbd.model.point_sets import times_of
from dsdbd.model.timestamps import PRECISION_NS

_HEADING = re.compile(
    rb"#+\s*(DDL|DML|CONTEXT-(?:DATABASE|RETENTION-POLICY|SHARD-DURATION))\s*+(?::\s*+(.*+))?\s*", re.IGNORECASE
)
_NAME = r'(?:"(?:\\.|[^"\\])+"|[^\s";]+)'
_DATABASE = re.compile(rf"CREATE\s+(?:DATABASE|RETENTION\s+POLICY\s+{_NAME}\s+ON)\s+({_NAME})", re.IGNORECASE)
_EXAMINED_LINES = 100
_STATEMENT = re.compile(rb"(CREATE|ALTER|DROP|GRANT|REVOKE|SET|DELETE|SHOW|KILL|SELECT|UNDROP)\s", re.IGNORECASE)


def recognise(found: Input) -> bool:
    """Return True if the input looks like line protocol, optionally with the headings of `influx_inspect export`.

    It must start with a heading or a statement, or have a point among its first lines.
    """
    texts = [line.text for line in islice(each_line(found.head + b"\n"), _EXAMINED_LINES) if line.text]
    has_preamble = bool(texts) and (_HEADING.fullmatch(texts[0]) or _STATEMENT.match(texts[0]))
    are_points = [_is_point(text) for text in texts if not text.startswith(b"#")]
    if has_preamble or 2 * sum(are_points) > len(are_points):
        return True
    # A title above a CSV header, such as "Station elevation=38", can also be valid line protocol.
    return any(are_points) and not looks_like_table(found.head.decode(errors="replace"))


def open_source(found: Input, options: SourceOptions) -> LineFile:
    """Return the source for a line protocol file."""
    return LineFile(found.path, options)


@dataclass(slots=True)
class _ReadPosition:
    """A position in a line protocol file, with the section, database and retention policy in effect there.

    ``declaration`` is the last line that has declared mixed types in that retention policy.
    """

    offset: int = 0
    line: int = 1
    in_points: bool = False
    database: str = ""
    retention_policy: str = ""
    declaration: str = ""


class LineFile:
    """An import source that reads a line protocol file, with or without headings."""

    def __init__(self, path: Path, options: SourceOptions) -> None:
        self._path = path
        self._options = options
        self._precision = options.precision or "ns"
        self._now = str(options.now_ns // PRECISION_NS[self._precision]).encode()
        self._has_warned = self._has_time_field = False
        self._place = _ReadPosition()
        self._found = False
        self._others: set[str] = set()

    def read(self, after: str = "") -> Iterator[Item]:
        """Yield the statements and points of the file, resuming after the position ``after``."""
        self._place = _ReadPosition(*json.loads(after)) if after else _ReadPosition()
        self._has_warned = False
        rest = b""
        for chunk, share in text_chunks(self._path, self._place.offset):
            block, rest = complete_lines(rest + chunk)
            yield from self._items(block, share)
        if rest:
            yield from self._items(rest + b"\n", 1.0)
        if self._others and not self._found and not after:
            wanted = ".".join(filter(None, (self._options.database, self._options.retention_policy)))
            others = ", ".join(sorted(self._others))
            yield InputProblem(str(self._path), f"it contains no points for {wanted}, only for {others}")

    def _items(self, block: bytes, share: float) -> Iterator[Item]:
        """Yield the statements and points in a block of complete lines."""
        place = self._place
        if place.in_points and (parsed := parse_plain(block, self._precision)) is not None:
            yield from self._points(block, block.count(b"\n"), share, parsed)
            return
        start = count = 0
        for line in each_line(block):
            heading = _HEADING.fullmatch(line.text) if line.text.startswith(b"#") else None
            is_statement = not place.in_points and _STATEMENT.match(line.text) and not _is_point(line.text)
            is_declaration = line.text.startswith(PREFIX)
            if heading is not None or is_statement or is_declaration:
                yield from self._points(block[start : line.start], count, share)
                self._skip(block[line.start : line.end])
                start, count = line.end, 0
                if heading is not None:
                    yield from self._read_heading(heading[1].upper(), (heading[2] or b"").rstrip())
                elif is_declaration:
                    yield from self._read_declaration(line.text)
                elif self._wants(statement := line.text.decode("utf-8", errors="replace")):
                    yield Definition(statement)
            elif line.text and not line.text.startswith(b"#"):
                place.in_points = True
                count += 1
        yield from self._points(block[start:], count, share)

    def _is_selected(self, database: str, policy: str) -> bool:
        options = self._options
        return not options.selects or (options.database in ("", database) and options.retention_policy in ("", policy))

    def _wants(self, statement: str) -> bool:
        """Return False if a statement defines a database that -database excludes, or a retention policy in one."""
        made = _DATABASE.match(statement) or ALTER_DATABASE.match(statement)
        chosen = self._options.database if self._options.selects else ""
        return made is None or chosen in ("", made[1], made[1].removeprefix('"').removesuffix('"').replace('\\"', '"'))

    def _read_heading(self, name: bytes, value: bytes) -> Iterator[Definition]:
        text = name_in_heading(value.decode("utf-8", errors="replace"))
        place = self._place
        if name in (b"DDL", b"DML"):
            self._place.in_points = name == b"DML"
        elif name == b"CONTEXT-DATABASE":
            place.database, place.declaration = text, ""
        elif name == b"CONTEXT-RETENTION-POLICY":
            place.retention_policy, place.declaration = text, ""
        elif text.isalnum() and self._is_selected(place.database, place.retention_policy):
            yield Definition(alter_shard_duration(place.database, place.retention_policy, text))

    def _read_declaration(self, text: bytes) -> Iterator[InputProblem]:
        try:
            declared_types(text)
        except RequestError as error:
            yield InputProblem(f"{self._path}:{self._place.line - 1}", error.message)
        else:
            self._place.declaration = text.decode()

    def _skip(self, text: bytes) -> None:
        self._place.offset += len(text)
        self._place.line += text.count(b"\n")

    def _points(self, body: bytes, count: int, share: float, parsed: Sequence[Columns] | None = None) -> Iterator[Item]:
        """Yield ``body`` as a batch of points. Unless ``parsed`` is given, it may contain comments and blank lines."""
        place, options = self._place, self._options
        first_line = place.line
        self._skip(body)
        if not count:
            return
        database = place.database or options.database
        policy = place.retention_policy or options.retention_policy
        if not database:
            start = next(line.start for line in each_line(body) if line.text and not line.text.startswith(b"#"))
            number = first_line + body[:start].count(b"\n")
            raise SourceError(
                f"{self._path}:{number} contains a point, but no target database is specified: use -database, or "
                'add a line "# CONTEXT-DATABASE: <name>" before it.'
            )
        if not self._is_selected(database, policy):
            self._others.add(f"{database}.{policy}" if policy else database)
            yield Skipped(NOT_SELECTED, count)
            return
        self._found = True
        body = with_timestamps(body, self._now) if parsed is None else body
        if not options.all_times:
            body, inside = within(body, options.since_ns, options.to_ns, PRECISION_NS[self._precision])
            if inside < count:
                yield Skipped(OUTSIDE_TIME_RANGE, count - inside)
                count, parsed = inside, None
        if count:
            if parsed is None:
                body, removed = without_large_unsigned(body)
                for number, name in removed:
                    cause = f'the value of the field "{name}" is {TOO_LARGE}, so only the other fields are imported'
                    yield InputProblem(f"{self._path}:{first_line + number}", cause)
                parsed = parse_body(body, self._precision)
            yield from self._check_times(parsed)
            yield from self._check_reserved_field(body)
            position, file = json.dumps(astuple(place)), str(self._path)
            mixed = declared_types(place.declaration.encode()) if place.declaration else None
            yield Points(
                database,
                policy,
                body,
                count,
                position,
                self._precision,
                share,
                file,
                first_line,
                parsed=parsed,
                mixed_types=mixed,
            )

    def _check_reserved_field(self, body: bytes) -> Iterator[Note]:
        """Report once that a field named "time" is dropped, as InfluxDB also does without an error."""
        if self._has_time_field or (b",time=" not in body and b" time=" not in body):
            return
        for line in each_line(body):
            with suppress(LineProblem):
                is_suspect = b"time=" in line.text and not line.text.startswith(b"#")
                if is_suspect and "time" in dict(scan_point(line.text.decode(errors="replace")).cells):
                    self._has_time_field = True
                    yield Note(f'{self._path}: the field "time" is not imported, because this name is reserved.')
                    return

    def _check_times(self, parsed: Sequence[Columns]) -> Iterator[Note]:
        """Warn once if the timestamps suggest that the file has a different precision."""
        found = None if self._has_warned else implausible_time(times_of(parsed), self._options.now_ns)
        if found is None:
            return
        self._has_warned = True
        time_ns, description = found
        unit = modern_unit(time_ns // PRECISION_NS[self._precision])
        advice = f"use -precision {unit}" if unit else "specify their unit with -precision"
        yield Note(f"{self._path}: warning: {description}. If the timestamps are not in {self._precision}, {advice}.")


def _is_point(text: bytes) -> bool:
    try:
        scan_point(text.decode("utf-8", errors="replace"))
    except LineProblem:
        return False
    return True

"""Selects the records of a JSON file, and presents them as blocks of cells under one header."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterator, Sequence
from itertools import chain
from pathlib import Path

import numpy as np

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.readings import Reading
from dsdb_cli.importing.source import EmptyTable, NoTimeSeries, SourceError
from dsdb_cli.importing.tables.cells.blocks import Block, default_measurement
from dsdb_cli.importing.tables.cells.layout import Layout
from dsdb_cli.importing.tables.json.columns import ShapeError, cells_of
from dsdb_cli.importing.tables.json.parsing import Parser
from dsdb_cli.importing.tables.json.points import HEADER
from dsdb_cli.importing.tables.json.record_set import RecordSet
from dsdb_cli.importing.tables.json.records import KeyPath, RecordFinder
from dsdb_cli.importing.tables.json.shapes import SAMPLE
from dsdb_cli.importing.tables.json.time_keys import END, LATER_TIME, START, name_rank
from dsdb_cli.importing.tables.names import existing_tags, flag_value
from dsdb_cli.importing.tables.sparse import Sparse
from dsdb_cli.output.table import counted, listed

_MAX_PATHS = 1_000


class JsonReader:
    """The cells of a JSON file. The constructor parses the file, and raises SourceError if it is ambiguous."""

    def __init__(self, path: Path, options: SourceOptions) -> None:
        self.name, self.measurement = str(path), default_measurement(path)
        self._options = options
        self._parser = Parser(path, self.name, options.table.encoding)
        self._sets: dict[KeyPath, RecordSet] = {}
        measurement, target = options.measurement or self.measurement, options.table.target
        self._existing_tags = existing_tags(measurement, target.tag_keys(measurement) if target else (), options)
        self._finder = RecordFinder(options, self._existing_tags)
        self._read()
        self.problems = self._parser.problems
        self._path = self._select()
        self.records = self._sets[self._path]
        self._check_shape()
        self._check_time_keys()
        self.prefix = f"{self.name}:" if self.records.has_own_lines else f"{self.name}, record "
        self.preamble = list(self.records.omitted.values())
        self._keys = _column_order(sorted(self.records.names, key=lambda key: bool(LATER_TIME.search(key))))
        names = ["" if key == f"column{at}" else HEADER.get(key, key) for at, key in enumerate(self._keys, 1)]
        skipped = self.records.line - 1 if self.records.has_own_lines else 0
        self.layout = Layout(",", 0, skipped, tuple(names), flags={"records": _text(self._path)})

    def _read(self) -> None:
        pending: list[Sequence[int]] = []
        try:
            for batch in self._parser.batches():
                pending.append(batch.lines)
                for part, lines in self._finder.parts(batch):
                    if part.path not in self._sets:
                        if len(self._sets) == _MAX_PATHS:
                            raise self._several(self._sets)
                        self._sets[part.path] = RecordSet(lines[0])
                    self._sets[part.path].add(part, lines)
                if all(len(pending) >= records.block_scale for records in self._sets.values()):
                    for records in self._sets.values():
                        records.flush()
                    pending.clear()
            for records in self._sets.values():
                records.flush()
        except (ShapeError, RecursionError) as error:
            cause = error if isinstance(error, ShapeError) else "a JSON value is nested too deeply"
            span = dict.fromkeys(end(chain.from_iterable(pending)) for end in (min, max))
            raise SourceError(f"{self.name}:{'-'.join(map(str, span))}: {cause}.") from None

    def _select(self) -> KeyPath:
        """Return the path of the records to import."""
        timed = [path for path, records in self._sets.items() if records.is_timed]
        if len(timed) > 1:
            raise self._several(timed)
        if paths := timed or [path for path, records in self._sets.items() if records.names or records.problem]:
            return max(paths, key=lambda path: (self._sets[path].count, len(path)))
        if self.problems:
            raise SourceError(f"{self.problems[0].place}: {self.problems[0].cause}.")
        if wanted := self._options.table.records:
            raise NoTimeSeries(f'{self.name} has no records at "{wanted}". Omit -records to search for them.')
        raise EmptyTable(f"{self.name} has no records.")

    def _several(self, paths: Collection[KeyPath]) -> SourceError:
        ranked = sorted(paths, key=lambda path: -self._sets[path].count)
        message = (
            f"{self.name}:{max(self._sets[path].line for path in paths)}: the file has several sets of records: "
            f"{listed([self._counted(path) for path in ranked])}. "
        )
        times = {frozenset(keys[0] for keys in self._sets[path].time_keys) for path in paths}
        if len(set(map(len, paths))) == len(times) == 1:
            pattern = tuple(keys[0] if len(set(keys)) == 1 else "*" for keys in zip(*paths, strict=True))
            message += f"To import all of them, with their names as a tag, use {_flag(pattern)}. "
        return SourceError(f"{message}To import one set at a time, select it, as in {_flag(ranked[0])}.")

    def _counted(self, path: KeyPath) -> str:
        return f'"{_text(path)}" ({counted(self._sets[path].count, "record")})'

    def _check_shape(self) -> None:
        records, place = self.records, f"{self.name}:{self.records.line}"
        if records.problem:
            raise (SourceError if records.is_timed else NoTimeSeries)(f"{self.name}:{records.problem}.")
        if len(records.kinds) > 1:
            raise SourceError(f"{place}: the file mixes InfluxDB points with other records. Import them separately.")
        if self._options.table.records:
            return
        if self._path and "group" in self._existing_tags and not records.names.keys() & {"group", *HEADER}:
            raise SourceError(
                f'{place}: the measurement has the tag group, but the file has only "{_text(self._path)}". If that is '
                f"a group, use {_flag((*self._path[:-1], '*'))}. Otherwise, use {_flag(self._path)}."
            )
        if records.varying:
            tags = [*self._options.tags, *(key for key in records.names if key in self._existing_tags)]
            raise SourceError(
                f"{place}: the objects that enclose the records differ in {listed(records.varying)}. To keep these "
                f"values, use -tags {flag_value([*tags, *records.varying])}. If they do not describe "
                f"the records, like page numbers, use {_flag(self._path)}."
            )
        if records.is_timed and (unread := sum(records.unread.values())) > max(SAMPLE, records.numbers):
            raise SourceError(
                f'{place}: the timestamps are in "{_text(self._path)}", but {unread:,} numbers are in arrays without '
                f'timestamps, such as "{max(records.unread, key=records.unread.__getitem__)}". If they are the '
                f"readings, export the data as CSV. If they are not, use {_flag(self._path)}."
            )
        is_document = not (self._parser.is_lines or {".jsonl", ".ndjson"} & set(Path(self.name.lower()).suffixes))
        if (
            is_document
            and records.count == 1
            and (nested := [name for name, is_nested in records.arrays.items() if is_nested])
        ):
            raise NoTimeSeries(
                f'{place}: no timestamps were found in the array "{nested[0]}". If its elements are the records, use '
                f"{_flag((*self._path, nested[0]))}. To store the array as a string, use {_flag(self._path)}."
            )

    def compare(self, reading: Reading) -> None:
        """Record the path of the records. Raise SourceError if an earlier import may have had another group."""
        earlier, own = reading.records.split("\0"), self._path
        if reading.records and len(earlier) == len(own) and not self._options.table.records:
            pattern = tuple(key if key == other else "*" for key, other in zip(own, earlier, strict=True))
            if pattern != own:
                raise SourceError(
                    f'{self.name}:{self.records.line}: the records are in "{_text(own)}", but an earlier import wrote '
                    f'the same fields from "{".".join(earlier)}". If these are separate series, use {_flag(pattern)}, '
                    f"so that they do not overwrite each other. Otherwise, use {_flag(own)}."
                )
        reading.records = "\0".join(own)

    def _check_time_keys(self) -> None:
        """Raise SourceError if a record's time would depend on the keys of the other records, or is ambiguous."""
        preferred = {keys[0]: line for keys, line in self.records.time_keys.items()}
        for (first, *others), line in () if self._options.table.time else self.records.time_keys.items():
            if first not in HEADER and (other := next((key for key in others if key in preferred), None)):
                raise SourceError(
                    f'{self.name}:{line}: the time of this record appears to be "{first}", but that of a record on '
                    f'line {preferred[other]} is "{other}". Select one, as in -time {flag_value([other])}.'
                )
            keys = sorted((first, *others), key=lambda key: (not name_rank(key), bool(LATER_TIME.search(key))))
            ends = {END.sub("", key) for key in keys if END.search(key)}
            starts = [key for key in keys if START.search(key) and START.sub("", key) in ends]
            if starts and name_rank(first) < 2 and not START.search(keys[0]):
                raise SourceError(
                    f"{self.name}:{line}: the record has an interval and another timestamp. Use -time "
                    f"{flag_value(starts[:1])} for the start of the interval, or -time {flag_value(keys[:1])}."
                )

    def description(self) -> list[str]:
        """Return phrases that describe the format and the location of the records."""
        parts = ["JSON Lines" if self._parser.is_lines else "JSON"]
        if self._path:
            parts.append(f'records in "{_text(self._path)}"')
        if not self.layout.names[0]:
            parts.append("no header (name the columns with -header 'a,b,c')")
        return parts

    def notes(self) -> Iterator[str]:
        """Yield messages about the parts of the file that do not become ordinary columns."""
        if omitted := [name for name in self.records.omitted if name not in self.records.names]:
            yield f"{self.name}: outside the records, and not imported unless -tags names them: {listed(omitted)}."
        if others := [self._counted(path) for path in self._sets if not self._is_read(path)]:
            yield f"{self.name}: without timestamps, and not imported: {listed(others)}."
        if count := self._finder.unselected:
            yield f'{self.name}: skipped {counted(count, "object")} without records in "{_text(self._path)}".'
        if arrays := self.records.arrays:
            flags = [_flag((*self._path, name)) for name, is_nested in arrays.items() if is_nested]
            advice = f" If one of them contains the records, select it, as in {flags[0]}." if flags else ""
            yield f"{self.name}: arrays are stored as JSON strings: {listed(arrays)}.{advice}"
        if key := self._parser.repeated_key:
            yield f"{self.name}: warning: an object repeats the key {key!r}, and only its last value is read."

    def _is_read(self, path: KeyPath) -> bool:
        """Return True for the imported records, for their wrappers, and for the arrays that they store as strings."""
        outer, inner = sorted((path, self._path), key=len)
        arrays = (_text((*outer, name)) for name in self._sets[outer].arrays)
        return outer == inner or any(f"{_text(inner)}.".startswith(f"{array}.") for array in arrays)

    def blocks(self) -> Iterator[Block]:
        """Yield all records in blocks."""
        done = 0
        inherited = tuple(at for at, key in enumerate(self._keys) if key in self.records.outer_times)
        for found, lines in self.records.spool.read():
            absent, columns, typed = cells_of({}, len(lines)), [], {}
            for position, key in enumerate(self._keys):
                cells, mask, rows = found.get(key, absent)
                is_sparse, rows = len(cells) < len(lines), rows.to_numpy()
                columns.append(Sparse(len(lines), rows, cells, "") if is_sparse else cells)
                if mask.true_count:
                    typed[position] = Sparse(len(lines), rows, mask, False) if is_sparse else np.asarray(mask)
            numbers = lines if self.records.has_own_lines else np.arange(done + 1, done + 1 + len(lines))
            done += len(lines)
            share = done / self.records.count
            yield Block(self.layout.names, 0, columns, numbers, 0, numbers[:0], share, typed, inherited=inherited)


def _column_order(keys: list[str]) -> list[str]:
    """Order the columns so that they start like InfluxDB's CSV output only if the records are points."""
    return [key for key in HEADER if key in keys] + sorted(
        (key for key in keys if key not in HEADER), key=lambda key: key == "name"
    )


def _text(path: KeyPath) -> str:
    return ".".join(path) or "."


def _flag(path: KeyPath) -> str:
    return f"-records {shlex.quote(_text(path))}" if path else "-records '.'"

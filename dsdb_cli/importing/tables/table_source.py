"""Checks a whole table, and then converts its rows into batches of points."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.implausible_times import implausible_time
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import (
    OUTSIDE_TIME_RANGE,
    WITHOUT_VALUES,
    InputProblem,
    Item,
    NoDatabase,
    Note,
    Points,
    Skipped,
    SourceError,
)
from dsdb_cli.importing.tables.collisions.advice import Advice
from dsdb_cli.importing.tables.collisions.occurrences import Occurrences
from dsdb_cli.importing.tables.collisions.overwrites import Overwrites
from dsdb_cli.importing.tables.flags import flag_notes
from dsdb_cli.importing.tables.rows import Rows, Table, TableItem
from dsdb_cli.importing.tables.times.zones import LocalTimes
from dsdb_cli.output.table import counted
from dsdb_cli.output.table_points import tag_text
from dsdbd.model.columns import Bools

_WEEK_NS = 7 * 86_400 * 10**9
_MAX_GROUPS_WITHOUT_WARNING = 500
_BATCHES_AHEAD = 2


class TableSource:
    """The import source for any table. Its resume position is the number of row batches that have been read.

    ``is_whole`` is False if the path also has files that are not tables.
    """

    def __init__(
        self, path: Path, options: SourceOptions, open_table: Callable[[], Table], *, is_whole: bool = True
    ) -> None:
        self._is_whole = is_whole
        self._path = path
        self._options = options
        self.open_table = open_table
        self._checked: tuple[Table, LocalTimes] | None = None
        self._warnings: dict[str, str] = {}
        self._shard_groups: set[int] = set()
        self._merged = 0
        self._has_duplicates = False

    def read(self, after: str = "") -> Iterator[Item]:
        """Yield a description of the table and then its points. Any SourceError is raised before the first point."""
        if not self._options.database:
            raise NoDatabase(self._path)
        if self._checked is None:
            table = self.open_table()
            local_times = LocalTimes(table.zone, lambda: table.rows(with_fields=False), self._options.table)
            self._check(table, local_times)
            self._checked = table, local_times
        table, local_times = self._checked
        if not after:
            warnings = [*local_times.warnings, *self._warnings.values()]
            yield from map(Note, [*table.notes(), *(f"{self._path}: warning: {text}" for text in warnings)])
            if self._merged:
                yield Note(
                    f"{self._path}: merging the additional fields of {counted(self._merged, 'row')} into earlier rows "
                    "with the same time and tags. The summary counts merged rows as duplicates."
                )
        items = _in_utc(table, local_times, with_fields=True)
        if self._options.table.keeps_all:
            occurrences = Occurrences(
                lambda: _only_rows(_in_utc(table, local_times, with_fields=True)),
                lambda rows: rows.have_values() & self._are_in_range(rows),
                self._options.table,
            )
            items = occurrences.tagged(items)
            if not after:
                yield from (Note(f"{self._path}: {text}") for text in occurrences.notes())
        if self._options.table.typed_flags is not None:
            tables = {**table.settings(), **({} if self._is_whole else {"": ()})}
            yield from map(Note, flag_notes(str(self._path), tables, self._options.table))
        yield from self._points(items, int(after or 0))

    def _points(self, table: Iterable[TableItem], done: int) -> Iterator[Item]:
        # Arrow releases the GIL, so batches are formatted while the next rows are read.
        with ThreadPoolExecutor(_BATCHES_AHEAD, thread_name_prefix="dsdb-lines") as pool:
            pending: deque[Future[list[Item]]] = deque()
            for items in self._conversions(table, done):
                pending.append(pool.submit(list, items))
                if len(pending) > _BATCHES_AHEAD:
                    yield from pending.popleft().result()
            for future in pending:
                yield from future.result()

    def _conversions(self, table: Iterable[TableItem], done: int) -> Iterator[Iterable[Item]]:
        """Yield a lazy conversion to points for each batch of table rows, skipping ``done`` imported batches."""
        number, has_values = 0, done > 0
        for item in table:
            if number >= done and isinstance(item, Rows):
                has_values = has_values or bool(item.have_values().any())
                yield self._items(item, number + 1)
            elif number >= done and not isinstance(item, Rows):
                yield [item]
            number += isinstance(item, Rows)
        if not has_values:
            yield [InputProblem(str(self._path), "no row has both a timestamp and a field value")]

    def _check(self, table: Table, local_times: LocalTimes) -> None:
        """Collect warnings about times and tags. Raises SourceError if rows would overwrite each other."""

        def rows(*, with_fields: bool = True) -> Iterator[Rows]:
            return map(self._in_range, _only_rows(_in_utc(table, local_times, with_fields=with_fields)))

        def examined() -> Iterator[Rows]:
            for some in rows(with_fields=False):
                self._collect_warnings(some, shard_ns)
                yield some

        options = self._options.table
        shard_ns = options.target.shard_duration_ns() if options.target else 0
        overwrites = Overwrites(examined(), rows)
        self._has_duplicates = overwrites.has_duplicates
        if not options.keeps_all and overwrites.discarded:
            if not options.keeps_last:
                raise SourceError(Advice(table, options, self._in_range).message(overwrites))
            self._warnings["discarded"] = (
                f"keeping only the last value for each time and tags discards {counted(overwrites.discarded, 'row')}. "
                "To store every row, use -keep-all instead."
            )
        self._merged = overwrites.merged
        if local_times.problem:
            raise SourceError(local_times.problem)

    def _collect_warnings(self, rows: Rows, shard_ns: int) -> None:
        if "time" not in self._warnings and (found := implausible_time(rows.times, self._options.now_ns)):
            place = f"{rows.prefix}{rows.numbers[(rows.times == found[0]).argmax()]}"
            self._warnings["time"] = f"{found[1]} ({place}). If it is misread, use -precision, -time or -time-format."
        if len(self._shard_groups) <= _MAX_GROUPS_WITHOUT_WARNING:
            self._shard_groups.update(pc.unique(pa.array(rows.times // (shard_ns or _WEEK_NS))).to_pylist())
        if len(self._shard_groups) > _MAX_GROUPS_WITHOUT_WARNING:
            advice = (
                "set a longer SHARD DURATION with ALTER RETENTION POLICY"
                if shard_ns
                else "run CREATE DATABASE name WITH SHARD DURATION 520w"
            )
            self._warnings["shards"] = (
                f"the rows span more than {_MAX_GROUPS_WITHOUT_WARNING} shard groups"
                f"{'' if shard_ns else ' of the default duration'}. For faster imports and queries, first {advice}."
            )
        for key, values in rows.tags.items():
            for value in pc.unique(values).cast(pa.string()).drop_null().to_pylist():
                if tag_text(value) != value:
                    self._warnings[f"tag {key}"] = (
                        f"a tag value cannot contain a line break or end with a backslash. In column {key}, line "
                        "breaks become spaces and trailing backslashes are removed."
                    )

    def _in_range(self, rows: Rows) -> Rows:
        return rows if self._options.all_times else rows.filter(self._are_in_range(rows))

    def _are_in_range(self, rows: Rows) -> Bools:
        return (rows.times >= self._options.since_ns) & (rows.times <= self._options.to_ns)

    def _items(self, rows: Rows, position: int) -> Iterator[Item]:
        inside = self._in_range(rows)
        if len(inside) < len(rows):
            yield Skipped(OUTSIDE_TIME_RANGE, len(rows) - len(inside))
        filled = inside.filter(inside.have_values())
        if len(filled) < len(inside):
            yield Skipped(WITHOUT_VALUES, len(inside) - len(filled))
        if len(filled):
            body, parsed = filled.lines()
            yield Points(
                self._options.database,
                self._options.retention_policy,
                body,
                len(filled),
                str(position),
                read=rows.share,
                ordered=self._has_duplicates,
                parsed=parsed,
                file=rows.prefix,
                row_numbers=filled.numbers,
            )


def _in_utc(table: Table, local_times: LocalTimes, *, with_fields: bool) -> Iterator[TableItem]:
    for item in table.rows(with_fields=with_fields):
        yield local_times.to_utc(item) if isinstance(item, Rows) else item


def _only_rows(table: Iterable[TableItem]) -> Iterator[Rows]:
    return (item for item in table if isinstance(item, Rows))

"""Presents several tables as one, so that rows of different files or sheets cannot overwrite each other unnoticed."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

import pyarrow as pa

from dsdb_cli.importing.source import InputProblem, Skipped, SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.flags import Setting
from dsdb_cli.importing.tables.rows import Rows, Table
from dsdb_cli.importing.tables.times.zones import LocalTimes
from dsdb_cli.output.table import counted

_MAX_DESCRIBED = 5


class ChainedTable:
    """The rows of several named tables, in order. If ``tag`` is given, that tag stores the name of each row's table."""

    def __init__(self, parts: Sequence[tuple[str, Table]], tag: str, options: TableOptions) -> None:
        self._parts = parts
        self._tag = tag
        zones = {table.zone for _, table in parts}
        self.zone = zones.pop() if len(zones) == 1 else ""
        self.tags: Sequence[str] = list(dict.fromkeys(key for _, table in parts for key in table.tags))
        if tag and (tag in self.tags or self.can_be_tag(tag)):
            raise SourceError(f"A column is already named {tag}. Choose another name for the tag, such as {tag}_name.")
        self._own_zones = {
            number: _local_times(table, options) for number, (_, table) in enumerate(parts) if table.zone != self.zone
        }

    def notes(self) -> Iterator[str]:
        """Yield the descriptions of the tables, omitting those that differ from an earlier one only in numbers."""
        seen, omitted = set(), 0
        for _, table in self._parts:
            for note in table.notes():
                outline = re.sub(r"\d+", "0", note)
                if outline in seen and "\n" in note and len(self._parts) > _MAX_DESCRIBED:
                    omitted += 1
                else:
                    seen.add(outline)
                    yield note
        if omitted:
            yield f"The description of {counted(omitted, 'similar table')} is omitted."
        for local_times in self._own_zones.values():
            yield from (f"warning: {text}" for text in local_times.warnings)

    def settings(self) -> Mapping[str, Iterable[Setting]]:
        """See ``Table``."""
        return {name: own for _, table in self._parts for name, own in table.settings().items()}

    def can_be_tag(self, field: str) -> bool:
        """Return True if -tags can select a field."""
        return any(table.can_be_tag(field) for _, table in self._parts)

    def rows(self, *, with_fields: bool) -> Iterator[Rows | InputProblem | Skipped]:
        """Yield the rows of one table after another."""
        for number, (name, table) in enumerate(self._parts):
            for item in table.rows(with_fields=with_fields):
                if isinstance(item, Rows):
                    if number in self._own_zones:
                        item = replace(self._own_zones[number].to_utc(item), is_local=item.is_local & False)
                    tags = {**item.tags, self._tag: pa.repeat(name, len(item))} if self._tag else item.tags
                    item = replace(item, tags=tags, share=(number + item.share) / len(self._parts))
                yield item


def _local_times(table: Table, options: TableOptions) -> LocalTimes:
    local_times = LocalTimes(table.zone, lambda: table.rows(with_fields=False), options)
    if local_times.problem:
        raise SourceError(local_times.problem)
    return local_times

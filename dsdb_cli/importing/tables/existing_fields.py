"""Keeps the field types of a table consistent with the target, and with the other tables of the same source."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from functools import cached_property
from typing import TypeVar

import numpy as np

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.readings import Reading
from dsdb_cli.importing.table_context import SharedFields
from dsdb_cli.importing.tables.names import flag_value
from dsdb_cli.importing.tables.rows import Rows, Table
from dsdb_cli.importing.tables.times.zones import LocalTimes
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.columns import Int64s
from dsdbd.model.timestamps import HOUR_NS

_QUERY_ORDER = ("float", "integer", "string", "boolean")
"""The order in which queries prefer the types of a field."""
WORDS = "words"
"""The claim of a string column whose cells could also be the words among another table's numbers or booleans."""
_WIDEST_FIRST = ("string", "float", "integer", "boolean")
_Opened = TypeVar("_Opened")


def sharing_types(options: SourceOptions) -> SourceOptions:
    """Return the options for the tables of one source, which ``open_together`` needs."""
    if options.table.shared is not None:
        return options  # They belong to an enclosing source.
    return replace(options, table=replace(options.table, shared=SharedFields()))


def open_together(options: SourceOptions, open_tables: Callable[[], _Opened]) -> _Opened:
    """Open the tables of one source. If they disagree on the type of a field, open them again with a common type."""
    assert options.table.shared is not None
    claims, agreed = options.table.shared.claims, options.table.shared.agreed
    before, opened = dict(agreed), open_tables()
    for field, kinds in claims.items():
        if kinds == {"", WORDS}:
            agreed[field] = "string"
        elif kinds >= {"", "string"} or (len(kinds - {""}) > 1 and kinds != {"string", WORDS}):
            agreed[field] = _first(_WIDEST_FIRST, kinds)
    return opened if agreed == before else open_tables()


class ExistingFields:
    """The fields that a table continues. The table's times are read only if a field has or gets several types."""

    def __init__(self, table: Table, options: SourceOptions) -> None:
        self._table = table
        self._options = options
        self._target = options.table.target
        self._shared = options.table.shared or SharedFields()

    @property
    def has_tags(self) -> bool:
        """Whether the points get tags, so that a field can have several series."""
        return bool(self._table.tags or self._options.table.file_tag or self._options.table.sheet_tag)

    def kind(self, measurement: str, key: str) -> str:
        """Return the type that a column should continue, or an empty string for a new field."""
        if agreed := self._shared.agreed.get((measurement, key)):
            return agreed
        stored = self._types(measurement, key)
        return _first(_QUERY_ORDER, (self._nearby_types(measurement, key) or stored) if len(stored) > 1 else stored)

    def strings(self, measurement: str, key: str) -> list[str]:
        """Return the latest strings of a field."""
        return self._latest(measurement, key, "string")

    def sizes(self, measurement: str, key: str) -> list[float]:
        """Return the absolute values of a field's latest nonzero numbers, in ascending order."""
        return sorted(abs(float(text)) for text in self._latest(measurement, key, "float"))

    def reading(self, measurement: str, key: str) -> Reading:
        """Return how earlier tables and imports read a field, for the caller to compare and update."""
        if self._target:
            return self._target.reading(measurement, key)
        return self._shared.readings[measurement, key]

    def claim(self, measurement: str, key: str, kind: str) -> str:
        """Record the type that a column gets. Return the type that would make the cluster reject its rows, if any."""
        self._shared.claims[measurement, key].add(kind)
        own = {"string" if kind == WORDS else kind}
        if not kind or self._types(measurement, key) <= own:
            return ""
        return _first(_QUERY_ORDER, self._nearby_types(measurement, key) - own)

    def conflict(self, measurement: str, key: str, stored: str, kind: str, cell: str = "") -> str:
        """Return the error message for a claim that failed because of the ``stored`` type."""
        example = f' such as "{cell}"' if cell else ""
        return (
            f"column {key} has {kind} values{example}, but the field has {stored} values in the same shard group. "
            + self.remedy(measurement, key, stored, kind)
        )

    def remedy(self, measurement: str, key: str, stored: str, kind: str) -> str:
        """Explain how to give a field the type ``kind`` without losing the values of its ``stored`` type."""
        statements, old = self.rename(measurement, key, f"{key}_{stored}")
        if (stored, kind) == ("float", "integer"):
            return f"Use {self.types_flag(key, stored)}."
        start = f"Import into another -measurement, or have an administrator run this in {self._options.database}"
        if (stored, kind) != ("integer", "float"):
            return f"{start} and repeat the import with {self.types_flag(key, kind)}:\n  {statements}"
        policies = self._target.convertible_policies(measurement, key) if self._target else []
        if not policies:
            return (
                f"{start} and repeat the import. The earlier values will then be in {old}, because summaries and "
                f"values of other types cannot be converted:\n  {statements}"
            )
        copy = f"{quote_identifier(old)}::float AS {quote_identifier(key)}"
        for source in (f"{quote_identifier(policy)}.{quote_identifier(measurement)}" for policy in policies):
            statements += f"; SELECT {copy} INTO {source} FROM {source} GROUP BY *"  # noqa: S608 - names are quoted
        return (
            f"{start} and repeat the import. It converts the field to floats and keeps a copy; other clients must "
            f"then write floats too:\n  {statements}"
        )

    def overflow(self, key: str) -> str:
        """Return the end of the error message for an integer that is too large for its field."""
        return (
            f"of field {key} does not fit in a signed 64-bit integer. Keep every digit with "
            f"{self.types_flag(key, 'string')}, or round with {self.types_flag(key, 'float')}."
        )

    def types_flag(self, key: str, kind: str) -> str:
        """Return the import's -types flag with one more column."""
        types = {**self._options.table.types, key: kind}
        return f"-types {flag_value(f'{name}={wanted}' for name, wanted in types.items())}"

    def rename(self, measurement: str, key: str, name: str) -> tuple[str, str]:
        """Return a statement that renames a field, and the new name, which gets a suffix if ``name`` is taken."""
        while self._types(measurement, name):
            name += "_old"
        quoted = map(quote_identifier, (measurement, key, name))
        return "ALTER MEASUREMENT {} RENAME FIELD {} TO {}".format(*quoted), name

    def _types(self, measurement: str, key: str) -> set[str]:
        return self._target.types(measurement, key) if self._target else set()

    def _latest(self, measurement: str, key: str, kind: str) -> list[str]:
        return self._target.latest(measurement, key, kind) if self._target and self._types(measurement, key) else []

    def _nearby_types(self, measurement: str, key: str) -> set[str]:
        return self._target.types_at(measurement, key, self._hours_ns[measurement]) if self._target else set()

    @cached_property
    def _hours_ns(self) -> Mapping[str, set[int]]:
        """The start of each hour in which a measurement gets points."""
        found = utc_times(self._table, self._options, HOUR_NS)
        return defaultdict(set, {measurement: set(times.tolist()) for measurement, times in found.items()})


def utc_times(table: Table, options: SourceOptions, step_ns: int = 1) -> dict[str, Int64s]:
    """Return the distinct times at which each measurement gets points, rounded down to multiples of ``step_ns``."""
    local_times = LocalTimes(table.zone, lambda: table.rows(with_fields=False), options.table)
    found = defaultdict(list)
    for rows in table.rows(with_fields=False):
        if isinstance(rows, Rows):
            times = local_times.to_utc(rows).times
            times = times[(times >= options.since_ns) & (times <= options.to_ns)]
            found[rows.measurement].append(np.unique(times // step_ns * step_ns))
    return {measurement: np.unique(np.concatenate(parts)) for measurement, parts in found.items()}


def _first(order: tuple[str, ...], kinds: Collection[str]) -> str:
    return next((kind for kind in order if kind in kinds), "")

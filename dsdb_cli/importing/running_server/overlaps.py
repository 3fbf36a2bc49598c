"""Chooses the SELECT columns that read every type of a field in a time range where shard groups overlap.

In such a range, ``SELECT *`` returns one type per field and omits the values of the other types, so each type is
selected with a cast. Casts convert between floats and integers, and no statement returns the type that a field has in a
given shard. Numbers are therefore read as integers only if that preserves every value and the field's type in the
longest shard group does not contradict it.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from dsdb_cli.importing.running_server.connection import Server
from dsdb_cli.importing.running_server.counts import NUMBERS, complete_results
from dsdb_cli.importing.running_server.plan import Measurement, Span, spans_of_shards
from dsdb_cli.importing.running_server.selects import Select, is_quotable
from dsdb_cli.importing.schema import Policy
from dsdb_cli.importing.source import SourceError
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.field_type import TYPES, FieldType

_INTEGER_BOUND = f"{1 << 63}.0"

Casts = list[tuple[str, FieldType]]


class Overlaps:
    """Chooses the field types to select in the time ranges that are covered by more than one shard group."""

    def __init__(self, server: Server, database: str, policy: Policy) -> None:
        self._server = server
        self._target = (database, policy.name)
        self._groups = [Span(group.start_ns, group.end_ns) for group in policy.groups]
        self._intervals = spans_of_shards(self._groups)
        self.shared = (
            [interval for interval in self._intervals if len(self._covering(interval)) > 1] if policy.overlaps else []
        )
        self._casts: dict[tuple[str, Span], Casts] = {}

    def casts(self, measurement: Measurement, span: Span) -> Casts | None:
        """Return the fields and types to select in a time range; None if ``SELECT *`` returns everything."""
        interval = next((one for one in self.shared if not one.within(span).is_empty), None)
        if interval is None or measurement.has_one_type_each or not all(map(is_quotable, measurement.types)):
            return None
        if (measurement.name, interval) not in self._casts:
            found = []
            for name, types in sorted(measurement.types.items()):
                if types >= NUMBERS:
                    types = types - NUMBERS | {self._number_type(measurement.name, name, interval)}
                found += [(name, kind) for kind in TYPES if kind in types]
            self._casts[measurement.name, interval] = found
        return self._casts[measurement.name, interval]

    def _covering(self, interval: Span) -> list[Span]:
        return [group for group in self._groups if group.within(interval) == interval]

    def _number_type(self, measurement: str, field: str, interval: Span) -> FieldType:
        name = quote_identifier(field)
        sample = Select(0, *self._target, (measurement,), f"first({name}::field)", interval)
        if not any(isinstance(value, float) for value in self._values(sample)):
            return FieldType.INTEGER
        longest = max(self._covering(interval), key=lambda group: group.end_ns - group.start_ns)
        for own in (one for one in self._intervals if self._covering(one) == [longest]):
            if any(type(value) is int for value in self._values(replace(sample, span=own))):
                return FieldType.FLOAT  # the sampled float came from the shorter shard group
        number = f"{name}::float"
        fraction = f"({number} % 1 != 0 OR {number} > {_INTEGER_BOUND} OR {number} < -{_INTEGER_BOUND})"
        counts = self._values(replace(sample, columns=f"count({number})", conditions=(fraction,)))
        return FieldType.FLOAT if any(counts) else FieldType.INTEGER

    def _values(self, select: Select) -> list[Any]:
        values = []
        for result in complete_results(self._server, [select]).values():
            if isinstance(result, str):
                raise SourceError(f"{self._server.url} rejected {select.text}: {result}")
            values += [row[1] for series in result for row in series["values"]]
        return values

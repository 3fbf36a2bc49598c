"""Counts and sums the values of each measurement in InfluxDB files, for comparison with the cluster."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from dsdb_cli.importing.influxdb_files.lines import Totals
from dsdb_cli.importing.influxdb_files.tombstones import FIRST_NS, LAST_NS
from dsdb_cli.importing.influxdb_files.tsm_file import BlockType
from dsdb_cli.importing.source import Total
from dsdbd.model.field_type import FieldType

_TYPES = {
    BlockType.FLOAT: FieldType.FLOAT,
    BlockType.INTEGER: FieldType.INTEGER,
    BlockType.UNSIGNED: FieldType.INTEGER,
    BlockType.BOOLEAN: FieldType.BOOLEAN,
    BlockType.STRING: FieldType.STRING,
}


@dataclass(slots=True)
class _Measured:
    fields: Counter[str] = field(default_factory=Counter)
    sum: float = 0.0
    types: set[tuple[str, FieldType]] = field(default_factory=set)


class Tally:
    """Accumulates the value counts and sums of each measurement over all batches."""

    def __init__(self) -> None:
        self._measured: dict[tuple[str, str, str], _Measured] = {}
        self._spans: dict[tuple[str, str], tuple[int, int]] = {}

    def add(self, database: str, policy: str, totals: Totals) -> None:
        """Add the totals of a batch."""
        if not totals.keys:
            return
        first_ns, end_ns = self._spans.get((database, policy), (LAST_NS, FIRST_NS))
        self._spans[database, policy] = min(first_ns, totals.first_ns), max(end_ns, totals.last_ns + 1)
        for measurement, name, kind, count, total in totals.keys:
            if (found := self._measured.get((database, policy, measurement))) is None:
                found = self._measured[database, policy, measurement] = _Measured()
            found.fields[name] += count
            found.sum += total
            found.types.add((name, _TYPES[kind]))

    def totals(self) -> Iterator[Total]:
        """Yield the totals of each measurement, sorted by database, retention policy and name."""
        for (database, policy, name), found in sorted(self._measured.items()):
            spans = (self._spans[database, policy],)
            yield Total(database, policy, name, dict(found.fields), found.sum, spans, frozenset(found.types))

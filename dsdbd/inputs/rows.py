"""Collects rows and rejected input, for protocols whose points can have several fields."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.inputs.series_names import rejection_reason
from dsdbd.limits import MAX_COLUMNS_PER_WRITE
from dsdbd.model.line_protocol.measurement_rows import MeasurementRows
from dsdbd.model.line_protocol.parsed import Parsed, Refused
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.model.line_protocol.grammar import Value
    from dsdbd.model.series import Series


class RowCollector:
    """Collects decoded points and errors, one row at a time, into the parse result (``Parsed``) of a write."""

    def __init__(self) -> None:
        self._measurements: dict[str, MeasurementRows] = {}
        self._columns = 0
        self._tag_sets: set[tuple[str, ...]] = set()
        self._tag_keys = 0
        self.refused = Refused()
        """The lines and other parts of messages that were rejected."""

    def add(self, series: Series, time_ns: int, fields: Iterable[tuple[str, Value]]) -> None:
        """Add a point, applying the same validation and error messages as a line protocol write."""
        key = series.key()
        cells = list(fields)
        reason = rejection_reason(series, key)
        tags = tuple([tag_key for tag_key, _ in series.tags])
        new_tags = 0 if tags in self._tag_sets else len(tags)
        if reason is None and max(self._columns + len(cells), self._tag_keys + new_tags) > MAX_COLUMNS_PER_WRITE:
            reason = (
                f"the write has more than {MAX_COLUMNS_PER_WRITE} different fields or tag keys; send them in "
                "several requests"
            )
        if reason is None and not MIN_TIME_NS <= time_ns <= MAX_TIME_NS:
            reason = f"time outside range {MIN_TIME_NS} - {MAX_TIME_NS}"
        if reason is None:
            name = series.measurement
            found = self._measurements.get(name) or MeasurementRows(name)
            known = len(found.rows)
            reason = found.add(key, time_ns, cells)
            if reason is None:
                self._measurements[name] = found
                self._columns += len(cells) if len(found.rows) > known else 0
                self._tag_sets.add(tags)
                self._tag_keys += new_tags
                return
        self.refused.add(1, key, reason)

    def parsed(self) -> Parsed:
        """Return the collected rows and errors."""
        points = [part for found in self._measurements.values() for part in found.points()]
        return Parsed(tuple(points), tuple(self.refused.first), (), sum(map(len, points)), self.refused.count, 0)

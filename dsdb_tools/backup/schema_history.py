"""Applies and undoes recorded ALTER MEASUREMENT statements on backed-up rows. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np
from msgspec.structs import replace

from dsdbd.coordinator.schema_changes.edits import Alteration, edit_of
from dsdbd.errors import CorruptData
from dsdbd.influxql import ast, parse
from dsdbd.model.predicate import matches
from dsdbd.model.series import parse_key

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.coordinator.backup.manifest import ChangeEntry
    from dsdbd.coordinator.schema_changes.edits import Edit
    from dsdbd.model.columns import Bools, Points


class Change:
    """A completed schema change. Raises CorruptData if the entry has another statement."""

    def __init__(self, entry: ChangeEntry) -> None:
        (statement,) = parse(entry.statement)
        if not isinstance(statement, Alteration):
            raise CorruptData(f"the backup lists an unknown schema change: {entry.statement}")
        self.entry, self.statement, self.edit = entry, statement, edit_of(statement)

    def applied(self, points: Points) -> list[Points]:
        """Return rows from before the change as the change left them, but with their original versions."""
        return _edited(self.edit, points, np.ones(len(points), dtype=np.bool_))

    def undone(self, points: Points) -> list[Points]:
        """Return the rows with their previous names. A dropped field stays absent.

        Only their version distinguishes the copies of a merge from the rows that they joined. Rows that a later change
        has rewritten could therefore have had either name, and are omitted.
        """
        assert points.versions is not None
        inverse = _inverse(self.statement)
        if inverse is None:
            return [points]
        edit = edit_of(inverse)
        if self.entry.is_merge:
            points = points.select(np.flatnonzero(~_selected(edit, points) | (points.versions <= self.entry.version)))
        assert points.versions is not None
        return _edited(edit, points, points.versions >= self.entry.version)

    def is_irreversible(self, changes: Sequence[Change]) -> bool:
        """Return True for a merge whose rows a later one of ``changes`` may have rewritten."""
        return self.entry.is_merge and any(
            one.entry.version > self.entry.version
            and one.edit.source == self.edit.target
            and not _renames_other_value(one.statement, self.statement)
            for one in changes
        )


def originals(points: Points, changes: Sequence[Change], at_ns: int) -> list[Points]:
    """Return the rows that ``changes``, which are later than ``at_ns`` and sorted, have replaced with ``points``.

    The copies of a change are usable only if all of its originals were written by ``at_ns``, which becomes their
    version.
    """
    assert points.versions is not None
    usable = [one.entry.version for one in changes if one.entry.newest_copied <= at_ns]
    if not usable or not len(rows := np.flatnonzero(np.isin(points.versions, usable))):
        return []
    parts = [points.select(rows)]
    for change in reversed(changes):
        parts = [undone for part in parts for undone in change.undone(part)]
    return [replace(part, versions=np.full(len(part), at_ns, dtype=np.int64)) for part in parts]


def _edited(edit: Edit, points: Points, rows: Bools) -> list[Points]:
    """Apply an edit to those of ``rows`` that it selects, and keep all other rows."""
    rows = rows & _selected(edit, points)
    if not rows.any():
        return [points]
    parts = [points.select(np.flatnonzero(~rows)), *edit.apply(points.select(np.flatnonzero(rows)))]
    return [part for part in parts if len(part)]


def _selected(edit: Edit, points: Points) -> Bools:
    if points.measurement != edit.source or edit.predicate is None:
        return np.full(len(points), points.measurement == edit.source)
    return np.array([matches(edit.predicate, parse_key(key)) for key in points.series], np.bool_)[points.series_index]


def _renames_other_value(later: Alteration, earlier: Alteration) -> bool:
    return (
        isinstance(later, ast.RenameTagValue)
        and isinstance(earlier, ast.RenameTagValue)
        and later.key == earlier.key
        and later.value != earlier.new_value
    )


def _inverse(statement: Alteration) -> Alteration | None:
    """Return the opposite rename."""
    match statement:
        case ast.AlterMeasurement():
            return replace(statement, name=statement.new_name, new_name=statement.name)
        case ast.RenameField():
            return replace(statement, field=statement.new_field, new_field=statement.field)
        case ast.RenameTagKey():
            return replace(statement, key=statement.new_key, new_key=statement.key)
        case ast.RenameTagValue():
            return replace(statement, value=statement.new_value, new_value=statement.value)
        case ast.DropField():
            return None

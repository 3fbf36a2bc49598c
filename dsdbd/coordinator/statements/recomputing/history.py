"""Finds the stored results that may be the only record of source points that have been deleted.

An orphan is a result whose window has no source points of its series. Orphans in consecutive windows show that history
was deleted. Such a delete need not end between two windows, and stray points can arrive in its time range afterwards.
The results next to these orphans may therefore summarize more points than their windows still have.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, NamedTuple

import numpy as np
from msgspec.structs import replace

from dsdbd.coordinator.continuous.pruning import pruned_until
from dsdbd.coordinator.continuous.recomputation import unsafe_windows
from dsdbd.coordinator.continuous.time_ranges import subtract
from dsdbd.coordinator.statements.recomputing.hashes import HashSet, row_hashes
from dsdbd.coordinator.statements.recomputing.reading import has_value
from dsdbd.coordinator.statements.recomputing.shape import Value
from dsdbd.coordinator.statements.recomputing.sources import SourcePoints
from dsdbd.influxql import ast
from dsdbd.model.columns import Column

if TYPE_CHECKING:
    from collections.abc import Iterator, Set

    from dsdbd.coordinator.continuous.time_ranges import Range
    from dsdbd.coordinator.statements.recomputing.reading import PointReader
    from dsdbd.coordinator.statements.recomputing.shape import Shape
    from dsdbd.model.columns import Bools, Points


class History(NamedTuple):
    """The stored results that must not be removed, with their values.

    ``filled`` has the orphans that ``fill()`` has derived from their neighbors, which it may therefore update.
    """

    shape: Shape
    orphans: dict[Value, object]
    beside_orphans: dict[Value, object]
    filled: Set[Value] = frozenset()

    def unprotected(self, values: set[Value]) -> set[Value]:
        """Return the values that may be removed."""
        return {one for one in values if one not in self.orphans and one not in self.beside_orphans}

    def admit(self, batch: list[Points]) -> tuple[list[Points], set[Value]]:
        """Remove the results that would change history from a batch, in place.

        Returns the results outside of the history, and the addresses of those that repeat it unchanged.
        """
        # Unless a query fills windows, a new result proves that its window has source points.
        orphans = self.orphans.items() if self.shape.fills else ()
        guarded = self.beside_orphans | {at: value for at, value in orphans if at not in self.filled}
        if not guarded:
            return batch, set()
        start = self.shape.window_start
        closed = {(one.series, start(one.time_ns), one.field) for one in guarded}
        admitted, outside, confirmed = [], [], set()
        for points in batch:
            is_admitted = {field: has_value(column).copy() for field, column in points.fields.items()}
            is_outside = {field: mask.copy() for field, mask in is_admitted.items()}
            for field, column in points.fields.items():
                for row, at, value in values_of(points, field, has_value(column)):
                    if (at.series, start(at.time_ns), field) in closed:
                        is_outside[field][row], is_admitted[field][row] = False, guarded.get(at) == value
                        if is_admitted[field][row]:
                            confirmed.add(at)
            admitted.append(_only(points, is_admitted))
            outside.append(_only(points, is_outside))
        batch[:] = filter(len, admitted)
        return list(filter(len, outside)), confirmed


def values_of(points: Points, field: str, mask: Bools) -> Iterator[tuple[int, Value, object]]:
    """Yield the row number, the address and the value of a field in the rows of a mask."""
    rows = np.flatnonzero(mask)
    columns = points.series_index[rows].tolist(), points.time_ns[rows].tolist()
    values = points.fields[field].to_arrow().take(rows).to_pylist()
    for row, series, time_ns, value in zip(rows.tolist(), *columns, values, strict=True):
        yield row, Value(points.measurement, points.series[series], time_ns, field), value


def _only(points: Points, masks: dict[str, Bools]) -> Points:
    fields = {
        key: Column(column.type, column.values, masks[key]) for key, column in points.fields.items() if masks[key].any()
    }
    return replace(points, fields=fields).select(np.flatnonzero(np.any(list(masks.values()), axis=0)))


async def find_history(
    reader: PointReader, shape: Shape, times: Range, returned: HashSet, filled: Set[Value]
) -> History:
    """Examine the results in a range of whole windows, except the values that this recomputation has stored.

    ``filled`` comes from the previous step, which may since have replaced the neighbors of those orphans.
    """
    stored, orphans = await _read(reader, shape, times, returned)
    if not stored:
        return History(shape, orphans, {}, filled)
    history = await _around_orphans(reader, History(shape, orphans, {}, filled), stored, times, returned)
    max_ns = pruned_until(reader.services.node.metadata.state, shape.definition)
    if not max_ns or (end_ns := shape.window_start(max_ns, _reach(shape))) <= times[0]:
        return history
    pruned = await reader.services.reader.work(_before, shape, stored, end_ns, returned)
    return history._replace(beside_orphans=history.beside_orphans | pruned)


def _before(shape: Shape, stored: list[Points], end_ns: int, returned: HashSet) -> dict[Value, object]:
    return {
        at: value
        for points in stored
        for field, is_old in shape.old_values(points, returned)
        for _, at, value in values_of(points, field, is_old & (points.time_ns < end_ns))
    }


async def _around_orphans(
    reader: PointReader, history: History, stored: list[Points], times: Range, returned: HashSet
) -> History:
    """Add the results beside deleted history, which only the orphans reveal."""
    shape, orphans, _, filled = history
    node, start, work = reader.services.node, shape.window_start, reader.services.reader.work
    # The metadata records what has expired or has been downsampled, and such windows are never combined with others.
    unsafe = unsafe_windows(shape.definition, node.metadata.state, node.clock.now_ns())
    context = list(stored)

    async def read_margins(near: int, far: int) -> dict[Value, object]:
        margins = [(start(times[0], -far), start(times[0], -near)), (start(times[1], near), start(times[1], far))]
        found: dict[Value, object] = {}
        for margin in subtract(margins, unsafe):
            points, own = await _read(reader, shape, margin, returned)
            context.extend(points)
            found |= own
        return found

    reach = _reach(shape)
    if not (nearby := orphans | await read_margins(0, reach)):
        return History(shape, {}, {})
    if not shape.stores_fill_values:
        # A run fills windows only for the series that have points in it, which limits the length of a filled gap.
        query = shape.definition
        longest = query.earlier_windows + 2 * (query.schedule.max_run_windows - 1 + query.overwritten_windows)
        nearby |= await read_margins(reach, reach + longest + 1)
        deleted = await work(_in_longer_gaps, shape, nearby, longest)
        return History(shape, orphans, await work(_beside, shape, stored, deleted, returned), filled)
    nearby |= await read_margins(reach, reach + 1)
    if shape.select.fill in (ast.FillKind.PREVIOUS, ast.FillKind.LINEAR):
        around = nearby | await read_margins(reach + 1, 2 * reach + 1)
        filled = nearby.keys() & {*filled, *await work(_filled, shape, context, around)}
    deleted = {at for at, value in nearby.items() if at not in filled and value != shape.select.fill_value}
    return History(shape, orphans, await work(_beside, shape, stored, deleted, returned), filled)


async def _read(
    reader: PointReader, shape: Shape, times: Range, returned: HashSet
) -> tuple[list[Points], dict[Value, object]]:
    """Return the target's points in a time range, and the orphans among them."""
    stored: list[Points] = []
    await reader.read(shape.select_results(times), stored.append)
    if not stored:
        return [], {}
    sources = SourcePoints(shape)
    await sources.read(reader, times)

    def orphans() -> dict[Value, object]:
        return {
            at: value
            for points in stored
            for field, is_old in shape.old_values(points, returned)
            for _, at, value in values_of(points, field, is_old & ~sources.support(points, field))
        }

    return stored, await reader.services.reader.work(orphans)


def _reach(shape: Shape) -> int:
    """Return the number of windows after an orphan whose results may depend on the points that were deleted."""
    definition = shape.definition
    return 1 + definition.earlier_windows + (0 if definition.is_batchable else definition.schedule.max_run_windows - 1)


def _filled(shape: Shape, stored: list[Points], orphans: dict[Value, object]) -> set[Value]:
    """Return the orphans that follow a result with source points within one run, and have the value of ``fill()``."""
    values = {
        at: value
        for points in stored
        for field, column in points.fields.items()
        for _, at, value in values_of(points, field, has_value(column))
    }

    def shifted(at: Value, windows: int) -> Value:
        return at._replace(time_ns=shape.window_start(at.time_ns, windows))

    def has_fill_value(at: Value) -> bool:
        before, own, after = (values.get(shifted(at, windows)) for windows in (-1, 0, 1))
        if shape.select.fill is ast.FillKind.PREVIOUS:
            return own == before
        if not (isinstance(before, int | float) and isinstance(own, int | float) and isinstance(after, int | float)):
            return False
        # Integers are truncated, and windows in a time zone differ in length.
        return math.isclose(own, (before + after) / 2, abs_tol=isinstance(own, int) + abs(after - before) / 20)

    distances: dict[Value, int] = {}
    for at in sorted(filter(has_fill_value, orphans)):
        before = shifted(at, -1)
        distance = distances.get(before, _reach(shape)) + 1 if before in orphans else 1
        if distance < _reach(shape):
            distances[at] = distance
    return set(distances)


def _in_longer_gaps(shape: Shape, orphans: dict[Value, object], length: int) -> set[Value]:
    """Return the orphans that belong to more than ``length`` consecutive windows with orphans."""
    start, gaps = shape.window_start, dict[Value, list[Value]]()
    for at in sorted(orphans):
        window, before = (at._replace(time_ns=start(at.time_ns, offset)) for offset in (0, -1))
        gaps.setdefault(window, gaps.get(before, [])).append(at)
    long = {id(gap): gap for gap in gaps.values() if len(gap) > length}
    return {at for gap in long.values() for at in gap}


def _beside(shape: Shape, stored: list[Points], deleted: set[Value], returned: HashSet) -> dict[Value, object]:
    start, reach, lead = shape.window_start, _reach(shape), shape.definition.earlier_windows
    empty = {(at.series, at.field, start(at.time_ns)) for at in deleted}
    hashes = []
    for series, field, time_ns in empty:
        has_before, has_after = ((series, field, start(time_ns, side)) in empty for side in (-1, 1))
        offsets = [*range(1, (reach if has_before else lead) + 1), *([-1] if has_after else [])]
        windows = np.array([start(time_ns, offset) for offset in offsets], np.int64)
        hashes.append(row_hashes([series], np.zeros(len(windows), np.int32), windows) ^ hash(field))
    near, found = HashSet(hashes), dict[Value, object]()
    for points in stored:
        own = row_hashes(points.series, points.series_index, shape.windows_of(points.time_ns))
        for field, is_old in shape.old_values(points, returned):
            rows = values_of(points, field, is_old & near.contains(own ^ hash(field)))
            found |= {at: value for _, at, value in rows}
    return found

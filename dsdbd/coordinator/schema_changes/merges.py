"""Checks that a rename onto an existing measurement or tag value neither overwrites a point nor counts one twice.

The two series can be on different nodes, so the coordinator compares them. Usually one ends before the other begins,
which their bounds prove. The remaining rows are compared in time ranges that are short enough to fit in memory.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from dsdbd.coordinator.schema_changes.spans import SpanBounds, SpanIndex, Spans
from dsdbd.errors import RequestError
from dsdbd.model.field_type import field_of
from dsdbd.model.summary_fields import is_summary_field
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, format_rfc3339nano

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from dsdbd.coordinator.schema_changes.edits import Edit
    from dsdbd.coordinator.schema_changes.stored_rows import Group
    from dsdbd.meta.state import ShardGroup
    from dsdbd.model.columns import Bools, Points

    Scan = Callable[[ShardGroup, str, tuple[int, int], Callable[[Points], None]], Awaitable[object]]
    """Passes a measurement's rows in an inclusive time range to a function, one batch at a time."""

_MAX_SPANS = 250_000
"""The number of renamed rows that are compared at once, unless more series than this share one timestamp."""


class _Collision(NamedTuple):
    """A series, and the time range that contains its colliding rows in one retention policy."""

    policy: str
    key: bytes
    series: int
    first_ns: int
    last_ns: int


class Merge:
    """Collects the rows that already have the new name of a rename, and then compares the renamed rows with them."""

    def __init__(self, edit: Edit, scan: Scan) -> None:
        self._edit = edit
        self._scan = scan
        self._bounds: dict[str, SpanBounds] = defaultdict(SpanBounds)
        self._types: dict[int, dict[str, set[str]]] = {}
        """The types of each field of the existing rows, by the ID of every shard group that has such rows."""
        self._first_ns = MAX_TIME_NS
        self._collision: _Collision | None = None

    @property
    def is_needed(self) -> bool:
        """Whether any row already has the new name."""
        return bool(self._types)

    def add(self, one: Group, points: Points) -> None:
        """Record those rows of a batch that already have the new name."""
        if existing := self._edit.existing(points):
            spans = Spans.of(existing)
            self._bounds[one.policy.name].add(spans)
            self._first_ns = int(spans.first_ns.min(initial=self._first_ns))
            types = self._types.setdefault(one.group.id, {})
            for key, column in existing.fields.items():
                if self._edit.source != self._edit.target and not is_summary_field(key):
                    types.setdefault(field_of(key), set()).add(column.type.value)

    async def check(self, groups: Sequence[Group]) -> None:
        """Raise RequestError if the renamed rows of ``groups`` collide with existing rows, or have other types."""
        for one in groups:
            if self._collision is not None and self._collision.policy != one.policy.name:
                break
            if one.policy.name in self._bounds and one.group.end_ns > self._first_ns:
                await self._compare(one, MIN_TIME_NS, MAX_TIME_NS)
        if (found := self._collision) is not None:
            raise RequestError(
                f'nothing was renamed: series {found.key.decode()} in retention policy "{found.policy}" '
                f"already has points that collide with the renamed points from {format_rfc3339nano(found.first_ns)} to "
                f"{format_rfc3339nano(found.last_ns)}; two series can be merged only if they share no timestamp and "
                "neither overlaps a downsampled summary of the other; choose another name"
            )

    async def _compare(self, one: Group, min_ns: int, max_ns: int) -> None:
        """Find the collisions of the renamed rows in an inclusive time range."""
        bounds = self._bounds[one.policy.name]
        parts: list[Spans] = []
        count, low_ns, high_ns = 0, max_ns, min_ns

        def collect(points: Points) -> None:
            nonlocal count, low_ns, high_ns
            for renamed in filter(len, self._edit.apply(points)):
                self._check_types(one, renamed)
                spans = Spans.of(renamed)
                spans = spans.where(bounds.may_overlap(spans) & self._is_wanted(spans))
                count += len(spans.series)
                low_ns, high_ns = int(spans.last_ns.min(initial=low_ns)), int(spans.last_ns.max(initial=high_ns))
                if count <= _MAX_SPANS or low_ns == high_ns:
                    parts.append(spans)

        await self._scan(one.group, self._edit.source, (min_ns, max_ns), collect)
        if count > _MAX_SPANS and low_ns < high_ns:
            parts.clear()
            step_ns = (high_ns - low_ns) // (count // _MAX_SPANS + 1) + 1
            for start_ns in range(low_ns, high_ns + 1, step_ns):
                await self._compare(one, start_ns, min(start_ns + step_ns - 1, high_ns))
        elif count:
            index = await asyncio.to_thread(lambda: SpanIndex(Spans(*map(np.concatenate, zip(*parts, strict=True)))))
            times = int(index.spans.first_ns.min()), high_ns + bounds.longest_ns
            # An imported summary can begin in an earlier shard group than the one that stores it.
            for group in one.policy.shard_groups:
                if group.id in self._types and group.start_ns <= times[1] and times[0] < group.end_ns:
                    await self._scan(group, self._edit.target, times, partial(self._find, one.policy.name, index))

    def _is_wanted(self, spans: Spans) -> Bools | bool:
        """After the first collision, the search only completes the time range for that series."""
        return self._collision is None or spans.series == self._collision.series

    def _find(self, policy: str, renamed: SpanIndex, points: Points) -> None:
        spans = Spans.of(points)
        collides = renamed.overlaps(spans) & self._is_wanted(spans)
        if not collides.any():
            return
        row = collides.argmax()
        key, series = points.series[points.series_index[row]], int(spans.series[row])
        found = self._collision or _Collision(policy, key, series, MAX_TIME_NS, MIN_TIME_NS)
        spans = spans.where(collides & (spans.series == series))
        for side in spans, renamed.spans.where(SpanIndex(spans).overlaps(renamed.spans)):
            found = found._replace(
                first_ns=int(side.first_ns.min(initial=found.first_ns)),
                last_ns=int(side.last_ns.max(initial=found.last_ns)),
            )
        self._collision = found

    def _check_types(self, one: Group, renamed: Points) -> None:
        """Reject a second type in a shard group, which could hide existing values and make later writes fail."""
        types = self._types.get(one.group.id, {})
        for key, column in renamed.fields.items():
            if (held := types.get(field_of(key))) and column.type.value not in held:
                raise RequestError(
                    f'nothing was renamed: field type conflict: field "{field_of(key)}" is type {column.type.value} in '
                    f'measurement "{self._edit.source}" but type {min(held)} in "{self._edit.target}", in the shard '
                    f'group of retention policy "{one.policy.name}" from {format_rfc3339nano(one.group.start_ns)} to '
                    f"{format_rfc3339nano(one.group.end_ns)}; rename one of the two fields first"
                )

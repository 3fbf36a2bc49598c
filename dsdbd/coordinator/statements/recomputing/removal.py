"""Deletes single field values.

A tombstone masks all older values of a point. As in DROP FIELD, the other values are therefore first stored again with
the tombstone's version. An interruption loses nothing, and newer writes take precedence over the copies.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

import numpy as np
from msgspec.structs import replace

from dsdbd.coordinator.continuous.definition import policy_key
from dsdbd.coordinator.schema_changes.stored_rows import StoredRows
from dsdbd.coordinator.statements.recomputing.reading import has_value
from dsdbd.coordinator.writes.downsampled_deletes import delete_despite_downsampling
from dsdbd.errors import Unavailable
from dsdbd.meta.state import lookups
from dsdbd.meta.state.downsampling import retained_groups
from dsdbd.model.columns import Column
from dsdbd.model.field_type import field_of
from dsdbd.model.predicate import AllOf, TagEquals
from dsdbd.model.series import parse_key
from dsdbd.model.summary_fields import is_summary_field
from dsdbd.query import Deletion

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.coordinator.statements.recomputing.reading import PointReader
    from dsdbd.coordinator.statements.recomputing.shape import Value
    from dsdbd.influxql import ast
    from dsdbd.meta.state import RetentionPolicy, ShardGroup
    from dsdbd.model.columns import Points

_Rows: TypeAlias = dict[tuple[bytes, int], set[str]]
"""The fields to delete, by series key and timestamp."""
_TOMBSTONES_PER_REQUEST = 2_000


class Cutoff(NamedTuple):
    """The version below which values are deleted. ``is_fenced`` means that no older write is still in progress."""

    version: int
    is_fenced: bool


class Removal(NamedTuple):
    """Deletes values from the retention policy of ``target``. Methods raise the errors of reads, writes and deletes."""

    reader: PointReader
    target: ast.Measurement

    async def cutoff(self, values: Iterable[Value]) -> Cutoff:
        """Choose the version for deleting values. This needs every node only if their points may have other fields."""
        services = self.reader.services
        if not any(self._may_share_points(name, group, rows) for name, group, rows in self._by_group(values)):
            return Cutoff(await services.deleter.choose_version(), is_fenced=False)
        try:
            return Cutoff(await services.schema_changes.fence.choose_version(), is_fenced=True)
        except Unavailable as error:
            raise Unavailable(error.message.replace("ALTER MEASUREMENT", "removing part of a point")) from error

    async def remove(self, values: Iterable[Value], cutoff: Cutoff) -> None:
        """Delete the values that are older than the cutoff, unless they are part of a summary."""
        services = self.reader.services
        for name, group, rows in self._by_group(values):
            source = replace(self.target, name=name)
            async with services.deleter.deleting(source.database or "", [source]):
                remove = partial(self._remove_rows, source, group, rows, cutoff)
                await delete_despite_downsampling(services.node.metadata, remove)

    async def _remove_rows(self, source: ast.Measurement, group: ShardGroup, rows: _Rows, cutoff: Cutoff) -> list[int]:
        services, groups = self.reader.services, [group]
        if self._may_share_points(source.name, group, rows):
            if not cutoff.is_fenced:
                return []  # A field was added meanwhile. The caller finds the values again.
            # UNDROP must not bring the values back.
            groups += retained_groups(services.node.metadata.state, [group])
            for one in groups:
                rows = await self._copy_other_fields(
                    source.name, one, rows, cutoff.version, is_retained=one is not group
                )
        keys = sorted(await self.reader.tag_keys(source, (group.start_ns, group.end_ns)))
        policy, points = replace(self._policy(), shard_groups=()), list(rows)
        for start in range(0, len(points), _TOMBSTONES_PER_REQUEST):
            self.reader.cancelled.check()
            deletions = [_deletion(*point, keys) for point in points[start : start + _TOMBSTONES_PER_REQUEST]]
            for one in reversed(groups):
                await services.deleter.delete_older(replace(policy, shard_groups=(one,)), deletions, cutoff.version)
        return [shard.id for shard in group.shards] if rows else []

    async def _copy_other_fields(
        self, name: str, group: ShardGroup, rows: _Rows, version: int, *, is_retained: bool
    ) -> _Rows:
        """Store the other fields of rows again, and return the rows that can now be deleted."""
        if not rows:
            return rows
        services, times = self.reader.services, [time_ns for _, time_ns in rows]
        stored = StoredRows(services.node, services.repair, services.writer.replicas)
        found: list[Points] = []

        async def collect(points: Points) -> None:
            self.reader.cancelled.check()
            found.append(await asyncio.to_thread(lambda: points.select(np.flatnonzero(np.isin(points.time_ns, times)))))

        await stored.read(group, name, version, collect, (min(times), max(times)), must_be_intact=True)
        rows = await asyncio.to_thread(_raw_rows, found, rows)
        if copies := await asyncio.to_thread(lambda: list(filter(len, (_other_fields(one, rows) for one in found)))):
            await stored.write(group, copies, version, is_retained=is_retained)
        return rows

    def _policy(self) -> RetentionPolicy:
        return lookups.policy(self.reader.services.node.metadata.state, *policy_key(self.target))

    def _may_share_points(self, name: str, group: ShardGroup, rows: _Rows) -> bool:
        fields = set(map(field_of, self._policy().schema.get(name) or ()))
        return bool(group.downsampled_ns) or any(deleted != fields for deleted in rows.values())

    def _by_group(self, values: Iterable[Value]) -> list[tuple[str, ShardGroup, _Rows]]:
        policy = self._policy()
        found: dict[tuple[str, int], tuple[str, ShardGroup, _Rows]] = {}
        for name, series, time_ns, field in values:
            if group := lookups.group_for_time(policy, time_ns):
                found.setdefault((name, group.id), (name, group, {}))[2].setdefault((series, time_ns), set()).add(field)
        return list(found.values())


def _deletion(key: bytes, time_ns: int, tag_keys: list[str]) -> Deletion:
    series = parse_key(key)
    tags = dict.fromkeys(tag_keys, "") | dict(series.tags)
    predicate = AllOf(tuple(map(TagEquals, tags, tags.values()))) if tags else None
    return Deletion(series.measurement, predicate, time_ns, time_ns)


def _addresses(points: Points) -> list[tuple[bytes, int]]:
    return list(zip((points.series[one] for one in points.series_index.tolist()), points.time_ns.tolist(), strict=True))


def _raw_rows(stored: list[Points], rows: _Rows) -> _Rows:
    """Return the values that are stored in rows without a summary. Queries also return estimated points."""
    fields: _Rows = {}
    for points in stored:
        addresses = _addresses(points)
        for key, column in points.fields.items():
            for row in np.flatnonzero(has_value(column)).tolist():
                if addresses[row] in rows:
                    fields.setdefault(addresses[row], set()).add(field_of(key))
    return {at: both for at, own in fields.items() if (both := rows[at] & own) and not any(map(is_summary_field, own))}


def _other_fields(points: Points, rows: _Rows) -> Points:
    deleted, is_kept, columns = list(map(rows.get, _addresses(points))), np.zeros(len(points), np.bool_), {}
    for key, column in points.fields.items():
        valid = has_value(column) & np.array(
            [one is not None and field_of(key) not in one for one in deleted], np.bool_
        )
        columns[key] = Column(column.type, column.values, valid)
        is_kept |= valid
    return replace(points, fields=columns).select(np.flatnonzero(is_kept))

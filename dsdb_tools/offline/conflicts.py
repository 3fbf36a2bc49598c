"""Finds the shards that cannot be imported together, because one of them would change the query results of another."""

from __future__ import annotations

import functools
import itertools
from collections import defaultdict
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from dsdbd.model.columns import used_series
from dsdbd.model.field_type import field_of
from dsdbd.model.summary_fields import may_have_summaries
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdb_tools.offline.findings import Findings
    from dsdb_tools.offline.importer import Importer
    from dsdb_tools.offline.survey import SourceShard
    from dsdbd.model.columns import Int64s
    from dsdbd.model.field_type import FieldType

_Column = tuple[str, str, str, str, str]
"""The cluster ID, database, retention policy, measurement and storage key of a field."""
_TypeConflict = tuple["SourceShard", str, str]
"""The shard that was written later, the measurement, and the field."""
_CACHED_SHARDS = 64
_NO_TIMES = MAX_TIME_NS, MIN_TIME_NS
_ALONE = "import only its directory, with -meta-dir none, -database and -newdb"


def without_conflicts(
    shards: Sequence[SourceShard], importer: Importer | None, findings: Findings, *, force: bool
) -> list[SourceShard]:
    """Return the surveyed shards that can be imported together, and report the others. A dry run has no importer."""
    if all(shard.metadata is not None for shard in shards):
        return list(shards)
    doubtful = [shard for shard in shards if not force and (importer is None or not importer.knows(shard))]
    doubtful.sort(key=lambda shard: (shard.reader.newest_version, shard.reader.key.shard_id))
    outdated = dict(_with_reused_keys(doubtful))
    outdated.update(_with_replaced_points([shard for shard in doubtful if shard not in outdated]))
    for shard, (other, measurement, field) in outdated.items():
        findings.problem(
            f'{shard.label} was not imported: field "{field}" of "{measurement}" is '
            f"{_names(shard, measurement, field)} there, but {_names(other, measurement, field)} in {other.label}, "
            f"which was written later. One of them was probably dropped. To inspect the skipped shard, {_ALONE}"
        )
    shards = [shard for shard in shards if shard not in outdated]
    accepted = [shard for shard in shards if importer is None or not importer.skips(shard)]
    return [shard for shard in shards if not _duplicates_raw_points(shard, accepted, findings)]


# --- field types. Queries prefer a value by its type and not by its age, so dropped values could hide current ones.
# The shard IDs do not show which shard was dropped, because UNDROP can restore the earlier one.


def _with_reused_keys(by_age: Sequence[SourceShard]) -> Iterator[tuple[SourceShard, _TypeConflict]]:
    """Yield the shards that have another type under a storage key than the shard that was written last.

    A field whose type changes gets a new key, so the shards belong to different retention policies of the same name.
    """
    newest = {column: (shard, kind) for shard in by_age for column, kind in _columns(shard)}
    for shard in by_age:
        for column, kind in _columns(shard):
            other, other_kind = newest[column]
            if kind is not other_kind and _may_replace(other, shard):
                yield shard, (other, column[3], field_of(column[4]))
                break


def _with_replaced_points(by_age: Sequence[SourceShard]) -> Iterator[tuple[SourceShard, _TypeConflict]]:
    """Yield the shards whose series were written again for the same time with another type, as after DROP SHARD."""
    for (*_, measurement, field), holders in _fields_with_several_types(by_age).items():
        for (shard, types), (other, other_types) in itertools.combinations(holders.items(), 2):
            differs = types.isdisjoint(other_types) and _overlap(shard, other)
            if differs and _may_replace(other, shard) and _have_common_values(shard, other, measurement, field):
                yield shard, (other, measurement, field)


def _fields_with_several_types(shards: Sequence[SourceShard]) -> dict[_Column, dict[SourceShard, set[FieldType]]]:
    """Return the types that each shard has of those fields, in the order of the shards."""
    kinds: dict[_Column, set[FieldType]] = defaultdict(set)
    for shard in shards:
        for column, kind in _columns(shard):
            kinds[*column[:4], field_of(column[4])].add(kind)
    return {
        column: {one: types for one in shards if _place(one) == column[:3] and (types := _types(one, *column[3:]))}
        for column, found in kinds.items()
        if len(found) > 1
    }


def _may_replace(shard: SourceShard, other: SourceShard) -> bool:
    """Return False for the replicas of one shard, and for two shards that the metadata lists."""
    return shard.reader.key != other.reader.key and (shard.metadata is None or other.metadata is None)


def _place(shard: SourceShard) -> tuple[str, str, str]:
    return shard.node.cluster_id, shard.database, shard.policy


def _columns(shard: SourceShard) -> Iterator[tuple[_Column, FieldType]]:
    for measurement, types in shard.fields.items():
        for key, kind in types.items():
            yield (*_place(shard), measurement, key), kind


def _types(shard: SourceShard, measurement: str, field: str) -> set[FieldType]:
    return {kind for key, kind in shard.fields.get(measurement, {}).items() if field_of(key) == field}


def _names(shard: SourceShard, measurement: str, field: str) -> str:
    return "/".join(sorted(kind.value for kind in _types(shard, measurement, field)))


# --- summaries


def _duplicates_raw_points(shard: SourceShard, shards: Sequence[SourceShard], findings: Findings) -> bool:
    """Return True for a downsampled shard whose raw points may also be imported, because there is no metadata."""
    names = {name for name, types in shard.fields.items() if may_have_summaries(types)}
    for other in shards if names and shard.metadata is None else ():
        if (other.database, other.policy) != (shard.database, shard.policy) or not _overlap(shard, other):
            continue
        # A shard of the same downsampled group has no summaries if its series are sparse, but it has other series.
        is_raw = not any(map(may_have_summaries, other.fields.values()))
        if is_raw and any(_have_common_series(shard, other, name) for name in names if name in other.fields):
            findings.problem(
                f"{shard.label} was not imported: it is downsampled, and {other.label} has raw points for its time "
                f"range. If the raw points are incomplete, inspect the skipped shard: {_ALONE}"
            )
            return True
    return False


# --- what two shards have in common


class _Extent(NamedTuple):
    """The hashes of a shard's series by measurement, and its first and last time by measurement and field."""

    series: dict[str, Int64s]
    times: dict[tuple[str, str], tuple[int, int]]


def _overlap(shard: SourceShard, other: SourceShard) -> bool:
    return max(shard.min_ns, other.min_ns) <= min(shard.max_ns, other.max_ns)


def _have_common_series(shard: SourceShard, other: SourceShard, measurement: str) -> bool:
    return bool(np.isin(_extent(shard).series.get(measurement, ()), _extent(other).series.get(measurement, ())).any())


def _have_common_values(shard: SourceShard, other: SourceShard, measurement: str, field: str) -> bool:
    """Compare the times of one field, because a shard whose group ended early overlaps its successor."""
    starts, ends = zip(
        *(_extent(one).times.get((measurement, field), _NO_TIMES) for one in (shard, other)), strict=True
    )
    return max(starts) <= min(ends) and _have_common_series(shard, other, measurement)


@functools.lru_cache(_CACHED_SHARDS)
def _extent(shard: SourceShard) -> _Extent:
    """Read a shard again. Few shards need this, so the survey does not store it."""
    series: dict[str, set[int]] = defaultdict(set)
    times: dict[tuple[str, str], tuple[int, int]] = {}
    for points in shard.reader.rows(shard.min_ns, shard.max_ns):
        keys, _ = used_series(points.series, points.series_index)
        series[points.measurement].update(map(hash, keys))
        for key, column in points.fields.items():
            name = points.measurement, field_of(key)
            first_ns, last_ns = times.get(name, _NO_TIMES)
            time_ns = points.time_ns if column.valid is None else points.time_ns[column.valid]
            times[name] = int(time_ns.min(initial=first_ns)), int(time_ns.max(initial=last_ns))
    return _Extent({name: np.fromiter(hashes, np.int64) for name, hashes in series.items()}, times)

"""Finds the shards that cannot be imported together, because one of them would change the query results of another."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.model.field_type import field_of
from dsdbd.model.summary_fields import may_have_summaries

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdb_tools.offline.findings import Findings
    from dsdb_tools.offline.importer import Importer
    from dsdb_tools.offline.survey import SourceShard
    from dsdbd.model.field_type import FieldType

_Column = tuple[str, str, str, str, str]
"""The cluster ID, database, retention policy, measurement and storage key of a field."""


def without_conflicts(
    shards: Sequence[SourceShard], importer: Importer | None, findings: Findings, *, force: bool
) -> list[SourceShard]:
    """Return the surveyed shards that can be imported together, and report the others. A dry run has no importer."""

    def is_doubtful(shard: SourceShard) -> bool:
        return not force and (importer is None or not importer.knows(shard))

    by_age = sorted(shards, key=lambda shard: (shard.reader.newest_version, shard.reader.key.shard_id))
    newest = {column: (shard, kind) for shard in filter(is_doubtful, by_age) for column, kind in _types(shard)}
    shards = [shard for shard in shards if not (is_doubtful(shard) and _has_outdated_type(shard, newest, findings))]
    accepted = [shard for shard in shards if importer is None or not importer.skips(shard)]
    return [shard for shard in shards if not _duplicates_raw_points(shard, accepted, findings)]


def _types(shard: SourceShard) -> Iterator[tuple[_Column, FieldType]]:
    for measurement, types in shard.fields.items():
        for key, kind in types.items():
            yield (shard.node.cluster_id, shard.database, shard.policy, measurement, key), kind


def _has_outdated_type(
    shard: SourceShard, newest: dict[_Column, tuple[SourceShard, FieldType]], findings: Findings
) -> bool:
    """Return True if a shard that was written later has another type under one of the shard's storage keys.

    A field whose type changes gets a new key, so the shards belong to different retention policies of the same name.
    Queries prefer a value by its type and not by its age, so the dropped values could hide the current ones. The shard
    IDs do not show which policy was dropped, because UNDROP can restore the earlier one.
    """
    for column, kind in _types(shard):
        other, other_kind = newest[column]
        are_listed = shard.metadata is not None and other.metadata is not None
        if kind is not other_kind and not are_listed and shard.reader.key != other.reader.key:
            *_, measurement, key = column
            findings.problem(
                f'{shard.label} was not imported: field "{field_of(key)}" of "{measurement}" is {kind.value} there, '
                f"but {other_kind.value} in {other.label}, which was written later. One of them probably belongs to a "
                "dropped database or retention policy of the same name. To inspect the skipped shard, import only its "
                "directory, with -database and -newdb"
            )
            return True
    return False


def _duplicates_raw_points(shard: SourceShard, shards: Sequence[SourceShard], findings: Findings) -> bool:
    """Return True for a downsampled shard whose raw points may also be imported, because there is no metadata."""
    names = {name for name, types in shard.fields.items() if may_have_summaries(types)}
    for other in shards if names and shard.metadata is None else ():
        overlaps = max(shard.min_ns, other.min_ns) <= min(shard.max_ns, other.max_ns)
        if not overlaps or (other.database, other.policy) != (shard.database, shard.policy):
            continue
        if not names.isdisjoint(other.fields) and not any(map(may_have_summaries, other.fields.values())):
            findings.problem(
                f"{shard.label} was not imported: it is downsampled, and {other.label} has raw points for its time "
                "range. If the raw points are incomplete, import the downsampled shard separately with -newdb"
            )
            return True
    return False

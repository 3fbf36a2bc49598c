"""Selection of backups and rows for a point-in-time restore."""

from __future__ import annotations

import msgspec
import numpy as np
from msgspec.structs import replace

from dsdb_tools.backup.point_in_time import ShardPart, databases_at, find_restore_point, parts_at
from dsdbd.coordinator.backup.manifest import DatabaseEntry, FileRecord, Manifest, Policy, Scope, ShardRecord
from dsdbd.model.columns import Points
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.tombstone import Tombstone, encode_tombstones
from tests.backup.manifests import manifest, shard

EVERYTHING = Scope()


def backup(taken_ns: int, *shards: ShardRecord, scope: Scope = EVERYTHING) -> Manifest:
    return replace(manifest(*shards), taken_ns=taken_ns, scope=scope)


def file(name: str, modified_ns: int) -> FileRecord:
    return FileRecord("cpu", name, f"x/{name}", 1, 1, "", modified_ns)


def deleting(record: ShardRecord, *versions: int) -> ShardRecord:
    tombstones = [Tombstone("cpu", None, 0, 9, version) for version in versions]
    return replace(record, tombstones=msgspec.Raw(encode_tombstones(tombstones)))


def test_restore_point_is_newest_backup_without_later_changes() -> None:
    held = {
        0: backup(10, shard(1, files=[file("a", 11)])),
        1: backup(20, shard(1, files=[file("b", 25)])),
        2: backup(30, deleting(shard(1), 35)),
        3: backup(40, scope=Scope("other")),
    }

    def numbers(at_ns: int, scope: Scope = EVERYTHING) -> tuple[int, int] | None:
        found = find_restore_point(list(held), held.__getitem__, scope, at_ns)
        return None if found is None else (found.number, 0 if found.later is None else found.later.taken_ns)

    assert numbers(10) is None
    assert numbers(11) == numbers(20) == (0, 20)
    assert numbers(21) == numbers(24) == (0, 30), "backup 1 was running, and a file of it was written at 25"
    assert numbers(25) == numbers(34) == (1, 30), "backup 2 holds a deletion of 35"
    assert numbers(35) == numbers(99) == (2, 0)
    assert numbers(99, Scope("other")) == (3, 0)
    assert numbers(99, Scope("db")) == (2, 0)


def test_a_shard_that_has_not_changed_is_restored_once() -> None:
    old, new = [file("a", 1)], [file("a", 1), file("b", 2)]
    earlier, later = backup(5, shard(1, files=old), shard(2, files=old)), backup(9, shard(1, files=old))
    later = replace(later, shards=[*later.shards, deleting(shard(2, files=new), 6, 8), shard(3, files=new)])
    found = find_restore_point([0, 1], [earlier, later].__getitem__, Scope(), 7)
    assert found is not None
    parts = parts_at(found, Scope(), 7)
    assert [(part.record.id, part.newest, [one.version for one in part.deleted]) for part in parts] == [
        (1, 7, []),
        (2, 7, [6]),
        (2, 7, []),
        (3, 7, []),
    ]


def test_newer_and_deleted_rows_are_excluded() -> None:
    times, versions = np.arange(4), np.array([3, 5, 7, 9])
    points = Points("cpu", [b"cpu"], np.zeros(4, dtype=np.int64), times, {}, versions)
    part = ShardPart(shard(1), 7, (Tombstone("cpu", None, 1, 3, 6), Tombstone("other", None, 0, 9, 99)))
    assert part.chosen(points).time_ns.tolist() == [0, 2]
    assert ShardPart(shard(1)).chosen(points) is points


def test_databases_and_fields_of_later_backup_are_included() -> None:
    def database(name: str, policy: str, **fields: FieldType) -> DatabaseEntry:
        return DatabaseEntry(name, [Policy(policy, 0, 1, 1, False, True, {"cpu": fields})])

    earlier = replace(backup(5), databases=[database("d", "p", v=FieldType.FLOAT)])
    others = [database("d", "p", v=FieldType.STRING, w=FieldType.INTEGER), database("e", "p")]
    found = find_restore_point([0, 1], [earlier, replace(backup(9), databases=others)].__getitem__, Scope(), 7)
    assert found is not None
    assert databases_at(found) == [database("d", "p", v=FieldType.FLOAT, w=FieldType.INTEGER), database("e", "p")]

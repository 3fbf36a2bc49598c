"""The backup manifest: encoding, checksum, and selection of shards."""

from __future__ import annotations

import msgspec
import pytest

from dsdbd.coordinator.backup.manifest import (
    DatabaseEntry,
    FileRecord,
    Scope,
    UserEntry,
    add_digests,
    chosen_shards,
    decode_manifest,
    differing,
    encode_manifest,
    manifest_number,
)
from dsdbd.errors import CorruptData, NotFound
from tests.backup.manifests import manifest, shard


def test_manifest_round_trip() -> None:
    written = manifest(shard(1), shard(2))
    read = decode_manifest(encode_manifest(written))
    assert [one.id for one in read.shards] == [1, 2]
    assert read.shards[0].digests == {"cpu": "00ff"}
    assert msgspec.json.decode(bytes(read.shards[0].tombstones)) == {"format": 1, "tombstones": []}
    # The JSON is indented for readability.
    assert encode_manifest(written).count(b"\n") > 20


@pytest.mark.parametrize("at", ["reader", "write", "60", "1.0", "c" * 32, "sha256", "00ff"])
def test_manifest_with_changed_byte_is_rejected(at: str) -> None:
    """The change is detected even if the JSON is still valid, such as in a password hash or a file checksum."""
    user = msgspec.convert({"name": "reader", "hash": "h", "admin": False, "privileges": {"db": 2}}, UserEntry)
    policy = {"name": "write", "duration_ns": 60, "shard_group_duration_ns": 60, "replica_n": 1}
    entry = {"name": "db", "policies": [{**policy, "replica_auto": False, "default": True}]}
    files = [FileRecord("cpu", "1.parquet", path, 7, 1, "") for path in ("", "x/1.parquet")]
    written = msgspec.structs.replace(
        manifest(shard(1, files=files)), users=[user], databases=[msgspec.convert(entry, DatabaseEntry)]
    )
    content = encode_manifest(written)
    assert decode_manifest(content).shards[0].files == files
    place = content.rindex(at.encode()) + (len(at) if at == "sha256" else 0)
    # Flipping one bit yields a different letter or digit. For "sha256", the bit is in the checksum value.
    place += content[place:].index(b": ") + 4 if at == "sha256" else 0
    changed = bytearray(content)
    changed[place] ^= 1
    with pytest.raises(CorruptData):
        decode_manifest(bytes(changed))


def test_manifest_without_checksum_is_accepted() -> None:
    old = msgspec.json.decode(encode_manifest(manifest(shard(1))))
    del old["sha256"]
    assert decode_manifest(msgspec.json.encode(old)).shards[0].id == 1


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (b"", "truncated"),
        (b"{}", "format"),
        (b'{"format": 2}', "format 2"),
        (b'{"format": 1}', "cluster_id"),
        (b"\xff", "malformed"),
    ],
)
def test_invalid_manifest_is_rejected(content: bytes, message: str) -> None:
    with pytest.raises(CorruptData, match=message):
        decode_manifest(content)


def test_unknown_key_is_rejected() -> None:
    content = encode_manifest(manifest()).replace(b'"since_ns"', b'"until_ns": 0, "since_ns"')
    with pytest.raises(CorruptData, match="until_ns"):
        decode_manifest(content)


@pytest.mark.parametrize(
    ("name", "number"), [("meta.00", 0), ("meta.117", 117), ("meta.0", None), ("meta.00.tmp", None)]
)
def test_manifest_number_is_parsed_from_file_name(name: str, number: int | None) -> None:
    assert manifest_number(name) == number


def test_shard_digests_are_summed() -> None:
    assert add_digests([{"a": "ffffffffffffffff", "b": "01"}, {"a": "02"}, {"c": "ff"}]) == {
        "a": "0000000000000001",
        "b": "0000000000000001",
        "c": "00000000000000ff",
    }
    # A sum of zero equals a missing measurement.
    assert add_digests([{"a": "ffffffffffffffff"}, {"a": "01"}]) == {}
    assert differing({"a": "1", "b": "2"}, {"b": "2", "c": "3"}) == ["a", "c"]


def test_scope_selects_shards() -> None:
    held = msgspec.structs.replace(
        manifest(shard(1), shard(2, policy="other"), shard(3, "db2")),
        databases=msgspec.convert(
            [
                {"name": "db", "policies": [_policy("rp"), _policy("other")]},
                {"name": "db2", "policies": [_policy("rp")]},
            ],
            type=list[DatabaseEntry],
        ),
    )

    def ids(scope: Scope) -> list[int]:
        return [one.id for one in chosen_shards(held, scope)]

    assert ids(Scope()) == [1, 2, 3]
    assert ids(Scope("db")) == [1, 2]
    assert ids(Scope("db", "other")) == [2]
    assert ids(Scope("db", "rp", 1)) == [1]
    with pytest.raises(NotFound, match='does not contain database "x"; available databases: db, db2'):
        ids(Scope("x"))
    with pytest.raises(NotFound, match='does not contain retention policy "x"'):
        ids(Scope("db", "x"))
    with pytest.raises(NotFound, match="does not contain shard 9; shards in the backup: 1, 2, 3"):
        ids(Scope("db", "rp", 9))


def _policy(name: str) -> dict[str, object]:
    terms = {"duration_ns": 0, "shard_group_duration_ns": 1, "replica_n": 1, "replica_auto": False, "default": False}
    return {"name": name, **terms}

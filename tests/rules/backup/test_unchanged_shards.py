"""An incremental backup opens only the shards that have changed, and records what a full backup records."""

import json
import random

import msgspec
import pytest

from dsdbd.coordinator.backup.discard_entries import discard_of
from dsdbd.coordinator.backup.manifest import DeleteEntry
from tests.backup.stand_in_node import back_up
from tests.rules.replication.replicas import NO_HINTS, RARELY, Replicas
from tests.rules.replication.test_scrub import flush

pytestmark = pytest.mark.slow
WEEK_NS = 7 * 86_400 * 10**9
WEEKS = 6


def history(cluster, count):
    replicas = Replicas(cluster, count, RARELY | NO_HINTS, separate_meta=True)
    lines = [f"m,host={host} v=1 {week * WEEK_NS + 1}" for week in range(WEEKS) for host in "abc"]
    assert replicas.meta.write("\n".join(lines), db="d", consistency="all").status == 204
    return replicas


def backup(replicas, path, *flags):
    """Return the number of shards that a backup opens, and its manifest."""
    requests = replicas.cluster.network.requests
    requests.clear()
    back_up(replicas.meta.address, "-database", "d", *flags, path)
    opened = sum(one.route == "/internal/files" for one in requests)
    return opened, json.loads(max(path.glob("meta.*")).read_text())


def contents(manifest):
    shards = [(one["id"], one["clean"], one["digests"], one["tombstones"]) for one in manifest["shards"]]
    deletes = msgspec.convert(manifest.get("history", {}).get("deletes", []), list[DeleteEntry])
    # An unchanged shard is not searched for overwritten values, so its summaries can differ.
    return shards, sorted(str(one) for one in deletes if discard_of(one) is None)


@pytest.mark.parametrize("count", [1, 2])
def test_incremental_backup_matches_a_full_backup(cluster, tmp_path, count):
    replicas, chance, path = history(cluster, count), random.Random(count), tmp_path / "backups"
    assert backup(replicas, path)[0] == WEEKS
    for step, action in enumerate(chance.sample(["write", "delete", "diverge", "diverge and flush"] * 2, 8), 2):
        for owner in replicas.owners:
            flush(owner)
        at = chance.randrange(WEEKS) * WEEK_NS + 1
        if action == "write":
            assert replicas.meta.write(f"m,host=a v={step} {at}", db="d", consistency="all").status == 204
        elif action == "delete":
            replicas.meta.rows(f"DELETE FROM m WHERE host = 'b' AND time = {at}", db="d")
        else:
            replicas.plant(replicas.owners[-1:], step)
        if action == "diverge and flush":
            flush(replicas.owners[-1])
        opened, manifest = backup(replicas, path)
        assert opened == 1, action
        assert contents(manifest) == contents(backup(replicas, path, "-full")[1]), action


def test_damaged_copy_and_missing_majority_are_noticed(cluster, tmp_path):
    replicas, path = history(cluster, 2), tmp_path / "backups"
    for owner in replicas.owners:
        flush(owner)
    backup(replicas, path)
    assert backup(replicas, path)[0] == 0
    copy = next(path.rglob("*.parquet"))
    copy.write_bytes(bytes(copy.stat().st_size))
    assert str(copy.relative_to(path)) not in str(backup(replicas, path)[1])
    replicas.owners[-1].kill()
    assert [one["clean"] for one in backup(replicas, path)[1]["shards"]] == [False] * WEEKS

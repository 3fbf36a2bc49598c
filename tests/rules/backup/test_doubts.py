"""A backup neither hides that a replica lacks points, nor replaces the backups that may have them."""

import json
import shutil

import pytest

from dsdb_tools.backup.verify import summary
from dsdbd.coordinator.backup.manifest import decode_manifest
from dsdbd.errors import CorruptData
from dsdbd.meta.commands import BeginMoves, DropDataNode, ShardMove
from dsdbd.replication.repair.doubts import Doubt
from dsdbd.replication.takeovers import PendingTakeover
from tests.backup.stand_in_node import back_up
from tests.helpers.databases import data_id
from tests.inprocess.programs import run_cli
from tests.live.daemons import wait_until
from tests.live.offline.imports import run_import
from tests.rules.cluster.test_disks import fill, flag_of, started_without_disk
from tests.rules.cluster.test_events import held
from tests.rules.replication.replicas import Replicas

LOSS = "of d has lost points with a disk"


def backup(node, path, *flags):
    """Return the warnings of a backup with ``-keep 1``, and whether each remaining backup is recorded as complete."""
    lines = back_up(node.address, "-database", "d", "-keep", "1", *flags, path)
    manifests = [json.loads(one.read_text()) for one in sorted(path.glob("meta.*"))]
    warnings = "\n".join(line for line in lines if "warning" in line or "copied as is" in line)
    return warnings, [all(shard["clean"] for shard in one["shards"]) for one in manifests]


def test_backups_warn_and_are_all_kept_until_a_lost_disk_is_acknowledged(cluster, tmp_path):
    node, path = cluster.add().start(), tmp_path / "backups"
    node.rows("CREATE DATABASE d")
    fill(node, 10)
    assert backup(node, path) == ("", [True])
    node.stop()
    shutil.rmtree(node.root / "data")
    flag = flag_of(started_without_disk(node))
    node.stop()
    node.arguments = [flag]
    node.start()
    fill(node, 1, begin=10)
    for kept in ([True, False], [True, False, False]):  # The shard is unchanged at the second backup.
        warning, complete = backup(node, path)
        assert LOSS in warning and "earlier backups are kept" in warning and "majority" not in warning
        assert complete == kept
    node.stop()
    assert "of d lost points with a disk" in run_import(None, node.root)
    node.start()
    assert run_cli("node", "-host", node.address, "acknowledge-loss", str(data_id(node))).returncode == 0
    assert backup(node, path) == ("", [True])
    node.stop()
    assert "lost points" not in run_import(None, node.root)


def test_backups_are_all_kept_while_most_owners_of_a_shard_are_unreachable(cluster, tmp_path):
    replicas, path = Replicas(cluster, 2), tmp_path / "backups"
    assert backup(replicas.meta, path) == ("", [True])
    replicas.owners[1].kill()
    replicas.meta.wait_down(replicas.owners[1])
    assert replicas.meta.write("m v=2 1", db="d").status == 204
    for kept in ([True, False], [True, False, False]):  # The shard is unchanged at the second backup.
        warning, complete = backup(replicas.meta, path)
        assert "copied as is; all earlier backups are kept" in warning and complete == kept
    replicas.owners[1].start()
    cluster.advance(3)
    assert backup(replicas.meta, path) == ("", [True])


@pytest.mark.slow_except(is_heir_down=[False])
@pytest.mark.parametrize("is_heir_down", [False, True])
def test_dropping_the_last_replica_is_a_loss(cluster, tmp_path, is_heir_down):
    first, path = cluster.add().start(), tmp_path / "backups"
    others = [
        cluster.add(join=[first.meta_address], settings={"meta": ["enabled = false"]}).start()
        for _ in range(1 + is_heir_down)
    ]
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    assert first.write("\n".join(f"m,host=h{n} v=1 0" for n in range(30)), db="d").status == 204
    assert backup(first, path) == ("", [True])
    gone, heir = int(data_id(others[0])), int(data_id(others[-1] if is_heir_down else first))
    places = first.call(lambda services: services.node.shards.all())
    (shard,) = (number for number, place in places.items() if place.shard.owners == (gone,))
    for one in others:
        one.kill()
    wait_until(lambda: len(first.call(lambda services: services.detector.down())) == len(others), "the nodes are down")
    first.call(lambda services: services.node.metadata.propose(DropDataNode(gone, True, orphan_owners={shard: heir})))
    for one in others[1:]:
        one.start()
    cluster.advance(1)
    warning, complete = backup(first, path)
    assert LOSS in warning and complete == [True, False]
    good, bad = (summary(decode_manifest(one.read_bytes())) for one in sorted(path.glob("meta.*")))
    assert "may lack" not in good and bad.endswith(f"; may lack points of shard {shard}")
    assert run_cli("node", "-host", first.address, "acknowledge-loss", str(data_id(first))).returncode == 0
    first.kill()
    first.start()
    cluster.advance(1)
    assert backup(first, path) == ("", [True])


def test_losing_both_replicas_is_a_loss_on_both_nodes(cluster, tmp_path):
    replicas, path = Replicas(cluster, 2), tmp_path / "backups"
    assert backup(replicas.meta, path) == ("", [True])
    for node in replicas.owners:
        node.stop()
        shutil.rmtree(node.root / "data")
    for node in replicas.owners:
        node.arguments = [flag_of(started_without_disk(node))]
        node.stop()
        node.start()

    def owners():
        return replicas.meta.call(lambda services: services.node.shards.get(replicas.shard).shard.owners)

    wait_until(lambda: len(owners()) == 2, "the shard has two replicas again", 120, 0.5)
    assert replicas.meta.write("m v=2 1", db="d", consistency="all").status == 204
    for node in replicas.owners:
        assert LOSS in backup(node, tmp_path / data_id(node))[0]
    assert backup(replicas.meta, path)[1] == [True, False]


def test_a_copy_of_the_remaining_points_does_not_hide_the_loss(cluster, tmp_path):
    replicas = Replicas(cluster, 2)
    copy, original = replicas.owners
    original.call(lambda services: services.storage.losses.add(incomplete=[replicas.shard]))
    cluster.advance(1)
    warning, complete = backup(copy, tmp_path / "backups")
    assert LOSS in warning and complete == [False]


def test_a_loss_follows_a_shard_that_moves_to_another_node(cluster, tmp_path):
    replicas, path = Replicas(cluster, 1), tmp_path / "backups"
    old, shard = replicas.meta, replicas.shard
    new = cluster.add(join=[old.meta_address], settings={"meta": ["enabled = false"]}).start()
    old.call(lambda services: services.storage.losses.add(incomplete=[shard]))
    move = BeginMoves((ShardMove(shard, int(data_id(new)), int(data_id(old))),))
    old.call(lambda services: services.node.metadata.propose(move))
    wait_until(
        lambda: old.call(lambda services: not services.storage.require().shard(shard)), "the move ends", 120, 0.5
    )

    def doubts():
        return new.call(lambda services: services.repair.verdict.doubts(services.node.shards.get(shard)))

    assert doubts() == [Doubt.LOST]
    warning, complete = backup(new, path)
    assert LOSS in warning and complete == [False]
    refusal = str(new.query("ALTER MEASUREMENT m RENAME TO n", db="d"))
    assert "has lost points" in refusal and "retry" not in refusal and not held(new, "alter_measurement")
    assert run_cli("node", "-host", new.address, "acknowledge-loss", str(data_id(old))).returncode == 0
    wait_until(lambda: not doubts(), "the other node learns of the acknowledgement")


@pytest.mark.parametrize("is_voter", [False, True])
def test_a_loss_outlives_the_data_node_that_reported_it(cluster, tmp_path, is_voter):
    replicas, path = Replicas(cluster, 1), tmp_path / "backups"
    owner, shard = replicas.meta, replicas.shard
    other = cluster.add(join=[owner.meta_address], settings={"meta": [f"enabled = {str(is_voter).lower()}"]}).start()
    other.call(lambda services: services.storage.losses.add(incomplete=[shard]))
    cluster.advance(2)
    owner.rows(f"DROP DATA SERVER {data_id(other)}")
    cluster.advance(2)
    warning, complete = backup(owner, path)
    assert LOSS in warning and complete == [False]
    assert run_cli("node", "-host", owner.address, "acknowledge-loss", str(data_id(owner))).returncode == 0
    assert backup(owner, path) == ("", [True])


@pytest.mark.slow_except(is_down_at_removal=[False])
@pytest.mark.parametrize("is_down_at_removal", [False, True])
def test_an_owner_remembers_the_loss_of_a_node_that_is_down(cluster, tmp_path, is_down_at_removal):
    replicas, path = Replicas(cluster, 2, separate_meta=True), tmp_path / "backups"
    meta, (owner, other) = replicas.meta, replicas.owners
    gone = data_id(other)
    other.call(lambda services: services.storage.losses.add(incomplete=[replicas.shard]))
    wait_until(lambda: (owner.root / "meta" / "losses.json").exists(), "the other owner stores the report")
    other.kill()
    owner.kill()
    if not is_down_at_removal:
        owner.start()
        assert Doubt.LOST in owner.call(lambda one: one.repair.verdict.doubts(one.node.shards.get(replicas.shard)))
    meta.call(lambda services: services.node.metadata.propose(DropDataNode(int(gone), True)))
    if is_down_at_removal:
        owner.start()
    wait_until(lambda: "points are lost" in str(owner.get("/health").json), "the owner inherits the loss")
    warning, complete = backup(owner, path)
    assert LOSS in warning and complete == [False]
    assert run_cli("node", "-host", owner.address, "acknowledge-loss", data_id(owner)).returncode == 0
    owner.kill()
    owner.start()
    assert backup(owner, path) == ("", [True])


def test_a_backup_waits_for_the_last_writes_of_a_previous_owner(cluster, tmp_path):
    replicas = Replicas(cluster, 1)
    node, shard = replicas.meta, replicas.shard
    takeovers = node.call(lambda services: services.repair.verdict._takeovers)
    node.call(lambda _: takeovers.by_shard.update({shard: PendingTakeover(None, 0, {})}))
    running = cluster.background(backup, node, tmp_path / "backups")
    cluster.advance(2)
    assert not running.done()
    replicas.plant([node], 5)
    node.call(lambda _: takeovers.finish(shard))
    assert running.result() == ("", [True])
    (record,) = json.loads(max((tmp_path / "backups").glob("meta.*")).read_text())["shards"]
    assert sum(file["rows"] for file in record["files"]) == 2


def test_a_doubt_of_a_newer_release_is_not_tolerated(cluster, tmp_path):
    replicas, path = Replicas(cluster, 2), tmp_path / "backups"

    def newer_doubts(_place, measurements=None):
        """Report a doubt that, like a corrupt file, does not keep a read from starting."""
        return ["cosmic_rays"] if measurements is None else []

    def doubt(owner):
        owner.call(lambda services: setattr(services.repair.verdict, "doubts", newer_doubts))

    doubt(replicas.owners[0])
    assert backup(replicas.meta, path) == ("", [True]), "the other replica is used"
    doubt(replicas.owners[1])
    with pytest.raises(CorruptData, match=r"does not know \(cosmic_rays\)"):
        backup(replicas.meta, path)
    warning, complete = backup(replicas.meta, path, "-stale")
    assert "cosmic_rays" in warning and complete == [True, False]

"""A point-in-time restore returns exactly the state at that time, or fails and names what is missing."""

from __future__ import annotations

import itertools
import random
import re
import time

import pytest
from msgspec.structs import replace

from dsdbd.cluster.clocks.hybrid_logical_clock import RESERVE_NS
from dsdbd.coordinator.backup.manifest import decode_manifest, encode_manifest
from dsdbd.meta.commands import BeginMoves, ShardMove
from tests.helpers.examples import by_profile
from tests.live.backup.programs import must_run, run
from tests.live.daemons import wait_until
from tests.rules.backup.test_point_in_time import now
from tests.rules.balancing.growing import WEEK_S, Growing, data_id

_names = (f"r{number}" for number in itertools.count())
UPKEEP = ["flush", "flush", "compact", "read", "restart", "kill"]
REMOVALS = ["overwrite", "overwrite", "overwrite", "delete", "expire", "rename"]


class History:
    """The database ``d``, its backups, and a model that maps (measurement, host, second, field) to a value."""

    def __init__(self, nodes, path, seed=0, clause="WITH REPLICATION 1 SHARDS 1"):
        self.nodes, self.path, self.rng = nodes, path, random.Random(seed)
        self.model, self.marks, self.steps = {}, [], []
        self.names, self._numbers = ["m", "n"], itertools.count(1)
        self.first.rows(f"CREATE DATABASE d {clause}")

    @property
    def first(self):
        return self.nodes[0]

    def play(self, steps):
        for step in steps.split() if isinstance(steps, str) else steps:
            self.steps.append(step)
            getattr(self, step)()
        return self

    def write(self, keys, consistency="all"):
        lines = []
        for name, host, second in keys:
            values = {field: next(self._numbers) for field in self.rng.choice(["v", "vw", "vw"])}
            self.model |= {(name, host, second, field): value for field, value in values.items()}
            lines.append(f"{name},host={host} {','.join(f'{key}={one}i' for key, one in values.items())} {second}")
        assert self.first.write("\n".join(lines), db="d", precision="s", consistency=consistency).status == 204

    def append(self):
        second = next(self._numbers) + WEEK_S * self.rng.choice([0, 0, 0, 1])
        self.newest = [(name, host, second) for name in self.names for host in "ab"]
        self.write(self.newest)

    def overwrite(self):
        keys = sorted({key[:3] for key in self.model}, key=lambda key: key[2] % WEEK_S)[-self.rng.choice([4, 8, 99]) :]
        self.write(self.rng.sample(keys, min(len(keys), 3)) or self.newest)

    def repeat(self):
        self.write(self.newest)

    def delete(self):
        name, host, second, _ = self.rng.choice(list(self.model))
        self._delete(name, self.rng.choice([host, "a|b"]), second)

    def delete_newest(self):
        self._delete(self.newest[0][0], "a", self.newest[0][2])

    def delete_all(self):
        self._delete("m", "a|b", 0)

    def _delete(self, name, hosts, second):
        self.first.rows(f"DELETE FROM {name} WHERE host =~ /{hosts}/ AND time >= {second}s", db="d", consistency="all")
        self.model = {
            key: one for key, one in self.model.items() if not (key[0] == name and key[1] in hosts and key[2] >= second)
        }

    def rename(self):
        old, new = self.names[0], f"m{next(self._numbers)}"
        if any(key[0] == old for key in self.model):
            self.first.rows(f"ALTER MEASUREMENT {old} RENAME TO {new}", db="d")
            self.names[0] = new
            self.model = {(new if key[0] == old else key[0], *key[1:]): one for key, one in self.model.items()}

    def _on_shards(self, work):
        for node in self.nodes:
            shards = node.call(lambda services: services.storage.require().shards())
            for shard in (one for one in shards if one.key.database == "d"):
                node.cluster.background(work, shard).result()

    def flush(self):
        self._on_shards(lambda shard: shard.flush())

    def compact(self):
        self._on_shards(lambda shard: (shard.flush(), shard.merge(full=True), shard.purge(time.time_ns())))

    def expire(self):
        self.play("compact restart")
        self._on_shards(lambda shard: shard.expire_tombstones(time.time_ns()))

    def read(self):
        assert self.points("d") == self.model

    def restart(self, stop="stop"):
        node = self.rng.choice(self.nodes)
        getattr(node, stop)()
        node.start()
        self.wait_for_all()

    def wait_for_all(self):
        wait_until(lambda: all(one.get("/ready").status == 200 for one in self.nodes), "all nodes are ready")
        if len(self.nodes) > 1:
            self.first.cluster.advance(5)

    def kill(self):
        self.restart("kill")
        self.first.cluster.advance(RESERVE_NS / 1e9)  # until then, write times are ahead of the clock

    def move(self):
        def shards():
            places = self.first.call(lambda services: services.node.shards.all().values())
            return [one.shard for one in places if one.database.name == "d"]

        ids = {data_id(node) for node in self.nodes}
        moves = tuple(ShardMove(one.id, min(ids - set(one.owners)), self.rng.choice(one.owners)) for one in shards())
        self.first.call(lambda services: services.node.metadata.propose(BeginMoves(moves)))
        wait_until(lambda: not any(one.incoming for one in shards()), "the shards have moved", 120, 0.5)
        self.first.cluster.barrier()

    def backup(self):
        self.first.cluster.advance(0.01)
        must_run("backup", "-host", self.first.address, "-database", "d", self.path)

    def mark(self):
        self.marks.append((now(), dict(self.model)))

    def points(self, database):
        result = self.first.query("SELECT * FROM /./ GROUP BY *", db=database, epoch="s")["results"][0]
        return {
            (series["name"], series["tags"]["host"], row[0], field): value
            for series in result.get("series", [])
            for row in series["values"]
            for field, value in zip(series["columns"][1:], row[1:], strict=True)
            if value is not None
        }

    def restore(self, moment, *flags):
        return run("restore", "-host", self.first.address, "-database", "d", "-at", moment, *flags, self.path)

    def outcomes(self):
        """Restore each mark. Return whether it succeeded, and whether it returned the model."""
        found = []
        for moment, model in self.marks:
            name = next(_names)
            done = self.restore(moment, "-newdb", name)
            is_exact = self.points(name) == model
            if done.code:
                assert re.search(r"cannot supply:\n  d\b.*-number", done.output, re.DOTALL), done.output
                assert not re.search("verified|complete", done.output.replace(str(self.path), "")), done.output
            else:
                assert is_exact, (self.steps, done.output)
                assert "warning" not in done.output
            found.append((not done.code, is_exact))
            self.first.rows(f"DROP DATABASE {name} NOW")
        return found


SETUPS = [("shared", 1), ("dedicated", 3), ("dedicated", 1), ("shared", 3)]


@pytest.fixture
def layout(request, monkeypatch):
    """Store the measurements in shared files, or each in its own files."""
    if request.param == "dedicated":
        monkeypatch.setattr("dsdbd.storage.shard.directory.ShardDirectory.max_shared_values", 0)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=25)))
@pytest.mark.parametrize(("layout", "count"), by_profile(quick=SETUPS[:2], full=SETUPS), indirect=["layout"])
def test_random_histories(cluster, tmp_path, seed, layout, count):
    history = History(cluster.grow(count), tmp_path / "b", seed, f"WITH REPLICATION {min(count, 2)} SHARDS 1").play(
        "append append backup"
    )
    steps = [*["append", "mark"] * 4, "backup", *UPKEEP, *REMOVALS, *["move"] * (count > 1)]
    history.play([*history.rng.choices(steps, k=24), "backup"]).outcomes()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=8)))
@pytest.mark.parametrize(("layout", "count"), by_profile(quick=SETUPS[2:], full=SETUPS), indirect=["layout"])
def test_append_only_histories_are_never_refused(cluster, tmp_path, seed, layout, count):
    history = History(cluster.grow(count), tmp_path / "b", seed, f"WITH REPLICATION {min(count, 2)} SHARDS 1").play(
        "append backup"
    )
    steps = [*["append", "append", "mark"] * 2, "backup", *UPKEEP, *["move"] * (count > 1)]
    history.play(["append", "mark", *history.rng.choices(steps, k=20), "backup"])
    assert set(history.outcomes()) == {(True, True)}


@pytest.mark.slow_except(steps=["append mark repeat read delete_all"])
@pytest.mark.parametrize(
    ("steps", "is_complete"),
    [
        ("append restart mark repeat", True),
        ("append flush mark repeat flush restart", True),
        ("restart append mark", True),
        ("append repeat compact mark append compact", True),
        ("mark repeat compact", True),
        ("append mark repeat", False),
        ("append mark repeat read kill", False),
        ("append mark repeat read delete_all", False),
        ("append flush mark repeat compact restart", False),
        ("append mark delete_newest expire", False),
        ("append mark delete_newest compact restart delete_all", False),
        ("append flush mark rename flush repeat_renamed compact", False),
    ],
)
def test_restore_succeeds_exactly_if_the_files_have_the_values(cluster, tmp_path, monkeypatch, steps, is_complete):
    monkeypatch.setattr("dsdbd.storage.shard.directory.ShardDirectory.max_shared_values", 0)
    history = History([cluster.add().start()], tmp_path / "b")
    history.repeat_renamed = lambda: history.write([(history.names[0], *key[1:]) for key in history.newest])
    assert history.play(f"append backup {steps} backup").outcomes() == [(is_complete, is_complete)]
    done = run("restore", "-verify", "-at", history.marks[0][0], "-database", "d", history.path)
    assert (done.code == 0) == ("verified" in done.output) == is_complete


@pytest.mark.slow_except(is_policy=[True])
@pytest.mark.parametrize("is_policy", [False, True])
def test_shards_that_existed_only_between_two_backups_are_missed(cluster, tmp_path, is_policy):
    history = History([cluster.add().start()], tmp_path / "b").play("append backup")
    history.first.rows("CREATE RETENTION POLICY other ON d DURATION INF REPLICATION 1")
    assert history.first.write(f"m v=1i {9 * WEEK_S}", db="d", rp="other" * is_policy, precision="s").status == 204
    before, shard = now(), max(row[0] for row in history.first.rows("SHOW SHARDS"))
    history.first.rows("DROP RETENTION POLICY other ON d" if is_policy else f"DROP SHARD {shard} NOW")
    assert history.play("mark backup").outcomes() == [(True, True)]
    done = history.restore(before, "-newdb", "then")
    assert (done.code, "shards that were dropped" in done.output) == (1, True), done.output


@pytest.mark.slow
def test_a_move_takes_the_record_of_overwrites_along(cluster, tmp_path):
    history = History(cluster.grow(2), tmp_path / "b")
    assert history.play("append backup append mark repeat move backup").outcomes() == [(False, False)]


@pytest.mark.slow
def test_an_overwritten_value_that_the_copied_replica_never_had_is_missed(cluster, tmp_path):
    history = History(cluster.grow(3), tmp_path / "b", clause="WITH REPLICATION 3").play("append backup")
    copied, other, _ = history.nodes
    with cluster.network.drop(None, copied, "/internal/shards"):
        history.nodes = [other]
        history.write([("m", "a", 100)], "quorum")
        history.mark()
        history.write([("m", "a", 100)], "quorum")
        history.backup()
    assert history.outcomes() == [(False, False)]


@pytest.mark.slow
def test_restore_after_the_last_backup_succeeds_only_if_nothing_has_changed(cluster, tmp_path):
    history = History([cluster.add().start()], tmp_path / "b").play("append backup mark")
    assert history.outcomes() == [(True, True)]
    assert history.play("append mark").outcomes() == [(False, True), (False, False)]
    assert history.play("backup").outcomes() == [(True, True), (True, True)]


@pytest.mark.slow
def test_restore_into_the_original_database_reports_the_newer_values_that_remain(cluster, tmp_path):
    history = History([cluster.add().start()], tmp_path / "b").play("append backup mark append backup")
    assert history.restore(history.marks[0][0]).code == 0
    done = history.play("mark repeat backup").restore(history.marks[1][0])
    assert (done.code, "written again after the -at time" in done.output, "verified" in done.output) == (1, True, False)


@pytest.mark.slow
@pytest.mark.parametrize(("step", "code"), [("append", 0), ("repeat", 1)])
def test_backups_of_older_releases_are_judged_by_their_timestamps(cluster, tmp_path, step, code):
    history = History([cluster.add().start()], tmp_path / "b")
    history.append = lambda: history.write([("m", "a", len(history.steps))])
    history.repeat = lambda: history.write([("m", "a", 1), ("m", "a", 3)])
    history.play(f"append backup append mark {step} backup")
    path = history.path / "meta.01"
    manifest = decode_manifest(path.read_bytes())
    path.write_bytes(encode_manifest(replace(manifest, version="0.4.0", history=replace(manifest.past, deletes=[]))))
    done = history.restore(history.marks[0][0], "-newdb", "then")
    assert (done.code, "did not report overwrites" in done.output) == (code, True)


@pytest.mark.slow
def test_future_points_are_restored_around_the_early_end_of_their_group(cluster, tmp_path):
    world = Growing(cluster, 2, "WITH REPLICATION 2")
    history, later_s = History(world.nodes[:2], tmp_path / "b", clause=""), int(time.time()) + 7200
    history.write([("m", host, second) for host in "ab" for second in (int(time.time()), later_s)])
    history.backup()
    history.newest = [("m", "a", later_s + 1)]
    history.play("repeat flush mark delete_newest")
    world.join()
    wait_until(lambda: len(world.groups()) > 1, "the group ends", 120, 0.05)
    world.wait()
    history.newest = [("m", "a", later_s)]
    history.play("delete_newest mark backup")
    assert history.outcomes()[1] == (True, True)

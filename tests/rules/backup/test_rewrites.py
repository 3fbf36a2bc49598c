"""Backups that overlap, and point-in-time restores around, each statement that rewrites or drops stored points."""

from __future__ import annotations

import contextlib
import itertools
import re
import time

import msgspec
import pytest
from msgspec.structs import replace

from dsdb_cli.errors import ShellError
from dsdb_tools.backup.client import BackupClient
from dsdb_tools.backup.create import Backup
from dsdb_tools.backup.flags import parse_backup
from dsdbd.coordinator.backup.manifest import decode_manifest, encode_manifest
from dsdbd.storage.blocks.tombstone import encode_tombstones
from tests.helpers.examples import by_profile
from tests.live.backup.programs import must_run, run
from tests.live.daemons import wait_until
from tests.rules.backup.test_point_in_time import now
from tests.rules.downsampling import history

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("eager_summaries")]
WEEK_S = 7 * 86_400
RENAMES = [
    "ALTER MEASUREMENT m RENAME TO n",
    "ALTER MEASUREMENT m RENAME FIELD w TO x",
    "ALTER MEASUREMENT m RENAME TAG host TO server",
    "ALTER MEASUREMENT m RENAME TAG host VALUE 'a' TO 'c'",
]
SWAP = "; ".join(f"ALTER MEASUREMENT m RENAME FIELD {old} TO {new}" for old, new in ("vx", "wv", "xw"))
CHAIN = "; ".join(reversed(RENAMES))
DROP_FIELD = "ALTER MEASUREMENT m DROP FIELD w"
DOWNSAMPLE = "ALTER RETENTION POLICY p ON {db} DOWNSAMPLE TO 1h AFTER 1d"
DROP_POLICY = "DROP RETENTION POLICY p ON {db}"
DROP_SHARD = "DROP SHARD {shard}"
DROP_SERIES = "DROP SERIES FROM m WHERE host = 'a'"
RECREATE = "DROP DATABASE {db}; CREATE DATABASE {db} WITH NAME p"
CREATE_POLICY = "CREATE RETENTION POLICY p ON {db} DURATION INF REPLICATION 1 DEFAULT"
_names = (f"d{number}" for number in itertools.count())


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.add(settings=history.SETTINGS).start()


class Source:
    """A database with two shard groups in the retention policy ``p``, and the directory of its backups."""

    def __init__(self, node, path):
        self.node, self.path, self.name = node, path, next(_names)
        self.scope = ("-host", node.address, "-database", self.name)
        self.execute("CREATE DATABASE {db} WITH NAME p; CREATE RETENTION POLICY q ON {db} DURATION INF REPLICATION 1")
        self.write(0)
        assert node.write("other v=1 1", db=self.name, rp="q").status == 204

    def write(self, second, weeks=(0, 1), fields="v={0},w={0}i"):
        values = fields.format(second)
        lines = [f"m,host={host} {values} {week * WEEK_S + second}" for week in weeks for host in "ab"]
        assert self.node.write("\n".join(lines), db=self.name, precision="s").status == 204

    def execute(self, statements):
        shard = next((row[0] for row in self.shards()[1:]), 0)
        for statement in statements.format(db=self.name, shard=shard).split("; "):
            self.node.rows(statement, db=self.name)
            if "DOWNSAMPLE" in statement:
                wait_until(
                    lambda: not any(one["pending"] for one in self.node.status()["downsampling"]),
                    "downsampling has finished",
                    60,
                    0.1,
                )

    def shards(self):
        series = self.node.query("SHOW SHARDS")["results"][0].get("series", [])
        return [row for one in series for row in one.get("values", []) if row[1:3] == [self.name, "p"]]

    def points(self, name=None, fields="*"):
        result = history.result(self.node, f"SELECT {fields} FROM p././ GROUP BY *", name or self.name)
        assert "error" not in result or "retention policy not found" in result["error"]
        return result.get("series", [])

    def back_up(self):
        must_run("backup", *self.scope, self.path)

    def flush(self):
        must_run("backup", *self.scope, self.path.with_name("unused"))

    def restore(self, moment=None, fields="*"):
        name = next(_names)
        done = run("restore", *self.scope, *(("-at", moment) if moment else ()), "-newdb", name, self.path)
        if moment:
            assert run("restore", "-verify", "-at", moment, "-database", self.name, self.path).code == done.code
        return done, self.points(name, fields)

    def restored(self, moment=None, fields="*"):
        done, points = self.restore(moment, fields)
        assert (done.code, "warning" in done.output) == (0, False), done.output
        return points

    def around(self, statement, fields="*"):
        """Back up before and after new writes and a statement. Return the time and the points between these two."""
        self.back_up()
        self.write(1, (1, 2))
        self.write(0, (0,), "v=7")
        before = now(), self.points(fields=fields)
        self.execute(statement)
        self.after = now()
        self.back_up()
        return before

    def play(self, steps):
        """Back up before and after the steps. Return the time and the points at each step "T"."""
        self.back_up()
        marks = []
        for second, step in enumerate(steps, 1):
            if step == "T":
                marks.append((now(), self.points()))
            elif step == "write":
                self.write(second, (1, 2))
            elif step.startswith("v="):
                self.write(second, fields=step)
            else:
                newest = max((row[0] for row in self.node.rows("SHOW DROPPED")), default=0)
                self.execute(step.replace("{id}", str(newest)))
        self.back_up()
        return marks

    def edit_later_manifest(self, change):
        path = self.path / "meta.01"
        path.write_bytes(encode_manifest(change(decode_manifest(path.read_bytes()))))

    def back_up_during(self, statements):
        """Take a backup that executes the next statement between the two shards of ``p`` in each pass."""
        statements, second = iter(statements), self.shards()[1][0]

        def report(line):
            if f" shard={second} " in line and (statement := next(statements, None)):
                self.execute(statement)

        options = parse_backup([*self.scope, str(self.path)], {})

        def back_up():
            with contextlib.closing(BackupClient(options.server, report)) as client:
                Backup(options, client, report).run()

        self.node.cluster.background(back_up).result()


@pytest.fixture
def source(node, tmp_path):
    yield Source(node, tmp_path / "backups")
    for (name,) in node.rows("SHOW DATABASES"):  # the node's periodic work grows with the number of shards
        node.rows(f"DROP DATABASE {name} NOW")


@pytest.mark.parametrize(
    "statement",
    [*RENAMES, SWAP, CHAIN, DROP_POLICY, DROP_SHARD, f"{RENAMES[1]}; {DOWNSAMPLE}", f"{DOWNSAMPLE}; {CHAIN}"],
)
def test_restore_before_and_after_a_rewrite_is_exact(source, statement):
    moment, before = source.around(statement)
    assert source.restored(moment) == before != source.points()
    assert source.restored(source.after, "sum(*)") == source.points(fields="sum(*)")
    assert source.restored() == source.points()


@pytest.mark.parametrize(
    ("statements", "is_reversible"),
    [
        ([RENAMES[0]], True),
        ([RENAMES[1], RENAMES[3], "ALTER MEASUREMENT m RENAME TAG host VALUE 'd' TO 'c'"], True),
        ([RENAMES[3], RENAMES[1]], False),
        ([RENAMES[3], "ALTER MEASUREMENT m RENAME TAG host VALUE 'c' TO 'd'"], False),
        ([RENAMES[0], "ALTER MEASUREMENT n RENAME TO m"], False),
    ],
)
def test_restore_separates_merged_series_or_reports_them(source, statements, is_reversible):
    def rows(series):
        return {(one["name"], one["tags"]["host"], row[0]) for one in series for row in one["values"]}

    history.write(source.node, ["n,host=a v=1 10", "m,host=c v=2 11", "m,host=d v=3 12"], source.name)
    oldest = source.points()
    moment, before = source.around("; ".join(statements))
    assert source.restored(source.after) == source.points()
    if is_reversible:
        assert source.restored(moment) == before
    else:
        done, points = source.restore(moment)
        assert (done.code, "rewrote the merged points" in done.output) == (1, True)
        assert rows(oldest) <= rows(points) < rows(before)
        assert len(rows(source.restored(re.search(r"with -at (\S+)", done.output)[1]))) == len(rows(before))


def test_restore_before_drop_database_has_the_newest_points(cluster, tmp_path):
    node = cluster.add().start()
    source, _ = Source(node, tmp_path / "backups"), Source(node, None)
    source.back_up = lambda: must_run("backup", "-host", node.address, source.path)
    source.execute("CREATE USER reader WITH PASSWORD 'a long password'; GRANT READ ON {db} TO reader")
    grants = node.rows("SHOW GRANTS FOR reader")
    moment, before = source.around(RENAMES[0] + "; DROP DATABASE {db}")
    assert source.restored(moment) == before
    output = must_run("restore", *source.scope, "-at", moment, source.path)
    assert node.rows("SHOW GRANTS FOR reader") != grants
    source.execute(re.search("to grant them again, run: (.+)", output)[1])
    assert node.rows("SHOW GRANTS FOR reader") == grants


def test_dropped_field_is_missing_only_if_it_was_written_after_the_backup(node, source, tmp_path):
    moment, before = source.around(DROP_FIELD, "v")
    done, points = source.restore(moment, "v")
    assert (done.code, points) == (1, before)
    assert 'values of the dropped field "w" of "m" written after meta.00' in done.output
    assert source.restored(source.after) == source.points()

    other = Source(node, tmp_path / "other")
    other.back_up()
    other.write(1, fields="v=1")
    moment, before = now(), other.points()
    other.execute(DROP_FIELD)
    other.write(2)
    other.back_up()
    assert other.restored(moment) == before


def test_writes_between_the_time_and_a_rename_fail_with_a_time_that_works(source):
    source.back_up()
    oldest = source.points()
    source.write(1)
    moment = now()
    source.write(2)
    source.execute(RENAMES[2])
    source.write(3)
    newest = source.points()
    source.execute(RENAMES[0])
    source.back_up()
    done, points = source.restore(moment)
    assert (done.code, points) == (1, oldest)
    assert source.restored(re.search(r"with -at (\S+)", done.output)[1]) == newest


@pytest.mark.parametrize(
    ("statement", "reason"),
    [
        ("DROP MEASUREMENT m", "dropped or rewritten"),
        (f"{DROP_POLICY} NOW", "shards that were dropped"),
        (DROP_SERIES, "and deleted"),
        ("DELETE FROM m WHERE time > 0", "and deleted"),
        (RENAMES[3], "dropped or rewritten"),
        (DROP_FIELD, "dropped or rewritten"),
        (DOWNSAMPLE, "downsampling changed"),
    ],
)
def test_backups_without_a_history_report_what_is_missing(source, statement, reason):
    oldest = source.points(fields="w")
    moment, _ = source.around(statement)
    source.edit_later_manifest(lambda manifest: replace(manifest, history=msgspec.UNSET))
    done, points = source.restore(moment, "w")
    assert (done.code, reason in done.output, points[0]) == (1, True, oldest[0]), done.output
    if "NOW" not in statement:
        assert source.restored(source.after) == source.points()


def test_renames_and_deletes_are_noticed_after_their_tombstones_have_expired(source):
    def compacted(manifest):
        def without_deleted(shard):
            files = [one for one in shard.files if one.path.split("/")[0].endswith(".01")]
            return replace(shard, files=files, tombstones=msgspec.Raw(encode_tombstones([])))

        return replace(manifest, shards=[without_deleted(one) if one.policy == "p" else one for one in manifest.shards])

    moment, before = source.around(RENAMES[2])
    source.edit_later_manifest(compacted)
    assert (source.restored(moment), source.restored(source.after)) == (before, source.points())
    source.edit_later_manifest(lambda manifest: replace(manifest, history=msgspec.UNSET))
    done, _ = source.restore(moment)
    assert (done.code, "at an unknown time" in done.output) == (1, True)


@pytest.mark.parametrize(
    ("steps", "is_complete"),
    [
        (["T", DROP_SERIES], True),
        (["T", "DROP MEASUREMENT m"], True),
        (["T", "write", DROP_SERIES], True),
        (["write", "T", "DELETE FROM m WHERE time < 1s"], True),
        (["write", "T", DROP_SERIES], False),
        (["write", "flush", "T", DROP_SERIES, "DELETE FROM m WHERE host =~ /a|b/"], True),
        (["write", "flush", "T", DROP_SERIES, "write"], True),
        (["write", "flush", "T", "DELETE FROM m WHERE time > 0"], False),
        (["write", "flush", "DELETE FROM m WHERE host = 'a' AND time < 2s", "T", DROP_SERIES], True),
        (["write", "T", "DELETE FROM m WHERE time = 1s", RENAMES[0]], False),
        (["write", "T", RENAMES[1], DROP_SERIES], False),
        (["write", "T", RENAMES[1], "flush", DROP_SERIES], True),
        (["T", DOWNSAMPLE, DROP_FIELD], True),
    ],
)
def test_restore_before_a_delete_succeeds_exactly_if_it_is_complete(source, steps, is_complete):
    source.back_up()
    for step in steps:
        if step == "T":
            moment, before = now(), source.points()
        elif step == "write":
            source.write(1)
        elif step == "flush":
            source.flush()
        else:
            source.execute(step)
    source.back_up()
    done, points = source.restore(moment)
    assert (done.code, points == before) == (0 if is_complete else 1, is_complete), done.output
    assert ('points of "m" written after meta.00' in done.output) != is_complete


@pytest.mark.parametrize(
    "steps",
    [
        ["write", "T", RECREATE, "write", "T", "UNDROP {id}", "T"],
        [DROP_POLICY, CREATE_POLICY, "write", "T", "UNDROP {id}", DROP_POLICY, "UNDROP {id}"],
        [DROP_SHARD, "write", "T", "UNDROP {id}"],
        ["write", "T", DROP_POLICY, "UNDROP {id} AS old", "T"],
        ["write", "T", DOWNSAMPLE, "UNDROP {id} AS detail"],
    ],
)
def test_restore_around_undrop_is_exact(source, steps):
    for moment, points in source.play(steps):
        assert source.restored(moment) == points


def test_restore_before_undrop_keeps_the_field_types_of_the_recreated_database(cluster, tmp_path):
    node = cluster.add().start()
    source = Source(node, tmp_path / "backups")
    source.back_up = lambda: must_run("backup", "-host", node.address, source.path)
    source.back_up()
    source.execute(RECREATE)
    source.write(2, fields='v="text"')
    moment, points = now(), source.points()
    assert "field type conflict" in str(node.query(f"UNDROP DATABASE {source.name}"))
    source.back_up()
    assert source.restored(moment) == points


def test_restore_reports_shards_that_undrop_moved_out_of_the_backup(source):
    ((moment, _),) = source.play([RECREATE, "write", "T", RECREATE, "write", "UNDROP {id} AS elsewhere"])
    done = run("restore", "-verify", "-at", moment, "-database", source.name, source.path)
    assert (done.code, "UNDROP moved to elsewhere.p" in done.output) == (1, True), done.output


@pytest.mark.parametrize("steps", [[CHAIN, "T", "DROP MEASUREMENT n"], [RENAMES[3], "T", "DELETE WHERE host = 'c'"]])
def test_renamed_and_then_deleted_points_come_from_the_earlier_backup(source, steps):
    ((moment, points),) = source.play(["DELETE FROM m WHERE time < 1s", *steps])
    assert source.restore(moment)[1] == points


def test_recorded_delete_is_exact_after_its_tombstone_has_expired(source):
    source.back_up()
    moment, before = now(), source.points()
    source.execute("DELETE FROM m WHERE time < 1s")
    after = now()
    source.back_up()
    none = msgspec.Raw(encode_tombstones([]))
    source.edit_later_manifest(lambda old: replace(old, shards=[replace(one, tombstones=none) for one in old.shards]))
    assert source.restored(moment) == before != source.points() == source.restored(after)


def test_renamed_summaries_do_not_pass_for_raw_points(source):
    moment, _ = source.around(f"{DOWNSAMPLE}; {CHAIN}")
    source.edit_later_manifest(lambda manifest: replace(manifest, history=replace(manifest.past, retired=[])))
    done, _ = source.restore(moment)
    assert (done.code, "downsampling changed" in done.output) == (1, True)


@pytest.mark.parametrize("statement", [*RENAMES, DROP_FIELD, "DROP MEASUREMENT m", f"{DROP_POLICY} NOW"])
def test_backup_copies_rewritten_shards_again(source, statement):
    before = source.points()
    source.back_up_during([statement])
    assert source.restored() == source.points() != before


@pytest.mark.parametrize("statement", [DOWNSAMPLE, DROP_POLICY, DROP_SHARD])
def test_backup_completes_from_shards_that_are_kept_for_undrop(source, statement):
    source.write(1)
    before, groups = source.points(), source.node.rows("SHOW SHARDS")
    source.back_up_during([statement])
    assert source.restored() == before
    assert not {row[0] for row in groups} <= {row[0] for row in source.node.rows("SHOW SHARDS")}


def test_backup_copies_the_summaries_if_the_raw_points_are_gone(cluster, tmp_path):
    node = cluster.add(settings={**history.SETTINGS, "data": ['keep-dropped = "0s"']}).start()
    source = Source(node, tmp_path / "backups")

    def downsample():
        source.execute(DOWNSAMPLE)
        wait_until(lambda: not node.get("/cluster/backup").json["retired"], "the raw points are gone", 60, 0.2)
        yield ""

    source.back_up_during(downsample())
    assert source.restored() == source.points() != []


@pytest.mark.parametrize(("statement", "reason"), [(SWAP, "kept changing"), ("DROP DATABASE {db} NOW", "not found")])
def test_backup_fails_if_it_cannot_be_complete(source, statement, reason):
    with pytest.raises(ShellError, match=reason):
        source.back_up_during(itertools.repeat(statement))
    assert not list(source.path.glob("meta.*"))


def test_server_rejects_a_rename_during_the_backup_of_an_older_client(source):
    options = parse_backup([*source.scope, str(source.path)], {})
    shard = f"/cluster/backup/shards/{source.shards()[0][0]}"
    with contextlib.closing(BackupClient(options.server, print)) as client:
        client.send("GET", "/cluster/backup", {})
        source.execute(RENAMES[2])
        with pytest.raises(ShellError, match="ALTER MEASUREMENT ran"):
            client.send("POST", shard, {})
        client.send("GET", "/cluster/backup", {})
        assert client.call("POST", shard, dict)["files"]


def test_read_consistency_is_restored(node, source):
    source.execute("ALTER RETENTION POLICY p ON {db} READ CONSISTENCY quorum")
    source.back_up()
    must_run("restore", *source.scope, "-newdb", "consistent", source.path)
    assert node.rows("SHOW RETENTION POLICIES ON consistent")[0][-1] == "quorum"


def test_backup_waits_for_a_running_schema_change(node, source, monkeypatch):
    weeks = by_profile(quick=6, full=60)
    source.write(1, range(weeks))
    monkeypatch.setattr(node, "on_sync", lambda _: time.sleep(0.12 / weeks))
    rename = node.cluster.background(source.execute, RENAMES[0])
    wait_until(lambda: node.get("/cluster/backup").json["running_changes"], "the rename runs")
    source.back_up()
    rename.result()
    assert source.restored() == source.points()


def test_restore_between_two_reductions_of_the_duration(node, tmp_path):
    source = Source(node, tmp_path / "backups")
    source.write(0, (1000,))
    source.back_up()

    def shorten(weeks, shards):
        source.execute(f"ALTER RETENTION POLICY p ON {{db}} DURATION {weeks}w")
        wait_until(lambda: len(source.shards()) == shards, "the shards expire", 60)

    shorten(int(time.time()) // WEEK_S - 500, 1)
    moment, points = now(), source.points()
    shorten(10, 0)
    source.back_up()
    assert source.restore(moment)[1] == points != []

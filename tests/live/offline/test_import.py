"""`dsdb import` of the directories of each release's killed daemon, compared with what the node itself returned."""

from __future__ import annotations

import random
import shutil
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import Cluster, wait_until
from tests.live.offline.imports import file_contents, points, run_import, wait_for_newest_format, write
from tests.live.released import RELEASES, released_environ

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.live.daemons import Daemon

pytestmark = pytest.mark.slow

DAY_NS = 86_400 * 10**9
MEASUREMENTS = {"cpu": "cpu", "corrupt": "corrupt", "../ü x.tmp": r"../ü\ x.tmp", "l" * 200: "l" * 200}
"""Measurement names and their escaped form in line protocol."""


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    cluster = Cluster(tmp_path_factory.mktemp("target"))
    yield cluster.add().start()
    cluster.close()


@pytest.fixture
def target(running: Daemon) -> Daemon:
    """A node of another cluster, without databases."""
    for (name,) in running.rows("SHOW DATABASES"):
        running.rows(f'DROP DATABASE "{name}" NOW')
    return running


def _change_randomly(node: Daemon, rng: random.Random, steps: int) -> None:
    for _ in range(steps):
        name, choice = rng.choice(list(MEASUREMENTS)), rng.random()
        if choice < 0.1:
            # Many measurements in one request take another WAL format and go to shared segments.
            write(node, "\n".join(f"item{rng.randrange(60)} v={rng.random()} {rng.randrange(3)}" for _ in range(80)))
            node.rows(f"DELETE FROM item{rng.randrange(60)}", db="d")
        elif choice < 0.7:
            lines = []
            for _ in range(rng.randint(1, 40)):
                fields = [f"f={rng.random()}", f"i={rng.getrandbits(62)}i", f's="a \\" {rng.random()}"', "b=true"]
                values = ",".join(rng.sample(fields, rng.randint(1, 4)))
                lines.append(
                    f"{MEASUREMENTS[name]},h=h\\,{rng.randrange(4)} {values} {rng.randint(-5, 9) * DAY_NS + 1}"
                )
            write(node, "\n".join(lines))
        elif choice < 0.85:
            start_ns = rng.randint(-5, 9) * DAY_NS
            node.rows(f'DELETE FROM "{name}" WHERE time >= {start_ns} AND time < {start_ns + 3 * DAY_NS}', db="d")
        elif choice < 0.96:
            node.rows(f"DROP SERIES FROM \"{name}\" WHERE h = 'h,{rng.randrange(4)}'", db="d")
        else:
            node.rows(f'DROP MEASUREMENT "{name}"', db="d")


@pytest.mark.parametrize(("seed", "release"), [(1, ""), *enumerate(RELEASES, 2)])
def test_import_matches_data_of_killed_node(cluster: Cluster, target: Daemon, seed: int, release: str) -> None:
    rng = random.Random(seed)
    environ = released_environ(release) if release else {}
    node = cluster.add(environ=environ).start()
    node.rows("CREATE DATABASE d")
    write(node, "\n".join(f"large,h=h{row % 7} v={row} {row}" for row in range(20_000)))
    _change_randomly(node, rng, 30)
    if release != "0.1.0":
        wait_for_newest_format(node)
    node.stop()
    assert list(node.root.glob("data/d/autogen/*/*/*.parquet"))
    node.start()
    node.rows("DELETE FROM large WHERE time >= 10 AND time < 19990", db="d")
    _change_randomly(node, rng, 30)
    if not release:
        # The WAL retains the rows of a removed shard, followed by a record that invalidates them.
        node.rows("CREATE DATABASE gone")
        write(node, "m v=1 1", "gone")
        node.rows("DROP DATABASE gone NOW")
        wait_until(lambda: "files of dropped shards removed" in node.log, "the shard is removed")
    write(node, f"only_in_wal v=1 {100 * DAY_NS}")
    expected = points(node)
    node.kill()
    with max(node.root.glob("wal/*.wal")).open("ab") as wal:
        wal.write(b"\x80\x00\x00\x00torn record")
    if seed % 2:
        shutil.rmtree(node.root / "meta")
    files = file_contents(node.root)

    output = run_import(target, node.root if seed % 2 else node.root / "data")

    assert "incomplete record" in output
    assert points(target) == expected
    assert target.rows("SHOW DATABASES") == [["d"]]
    assert "Total: 0 rows added" in run_import(target, node.root)
    assert file_contents(node.root) == files

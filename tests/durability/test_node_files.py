"""A node's identity, its version ceiling, and the directories that it sets aside, across crashes."""

from __future__ import annotations

import asyncio
import errno
from functools import partial
from pathlib import Path

import pytest

from dsdbd.cluster.clocks.version_clock import CeilingFile
from dsdbd.cluster.disks.marks import DiskMarks
from dsdbd.cluster.own_vote import OwnVote
from dsdbd.config import load_config
from dsdbd.meta.identity import Identity, Phase, load_identity, save_identity
from dsdbd.startup.detach import _move_hints_aside
from dsdbd.startup.origin import Origin
from dsdbd.startup.single_node_cluster import _move_directories_aside
from dsdbd.system.disk.durable_files import make_dirs, write_atomic
from tests.helpers.lone_node import lone_node, state_of


def ceiling(root: Path) -> int:
    return CeilingFile(root / "versions").load()


def create(path: Path) -> None:
    make_dirs(path.parent)
    write_atomic(path, b"")


def test_the_identity_is_replaced_atomically(disk):
    joining, member = (Identity("uuid", "cluster", "a:1", phase) for phase in (Phase.JOINING, Phase.MEMBER))
    disk.check(lambda: save_identity(disk.root, joining), load_identity, None, joining)
    disk.check(lambda: save_identity(disk.root, member), load_identity, joining, member)


def test_each_version_ceiling_is_durable(disk):
    file = CeilingFile(disk.root / "versions")
    for value in range(1, 5):
        disk.check(partial(file.store, value), ceiling, value - 1, value)
    with disk.failing(errno.EIO), pytest.raises(OSError, match="Input/output"):
        file.store(5)


def test_an_archived_raft_log_does_not_return(disk):
    async def archive() -> None:
        node = lone_node(disk.root, state_of())
        create(node.config.meta.dir / "raft/raft.journal")
        disk.check(
            OwnVote(node, DiskMarks(node.config, frozenset()))._archive_raft_log,
            lambda root: [path.parent.name.partition("-")[0] for path in root.rglob("raft.journal")],
            ["raft"],
            ["raft.before"],
        )

    asyncio.run(archive())


def test_a_detached_node_keeps_its_hints_but_does_not_deliver_them(disk):
    create(disk.root / "2/hints")
    disk.check(
        lambda: _move_hints_aside(disk.root, Origin("old", frozenset(), "new", "uuid", {})),
        lambda root: max((str(path.relative_to(root)) for path in root.rglob("hints")), default=None),
        "2/hints",
        ".detached-old/2/hints",
    )


def test_an_empty_node_sets_its_meta_directory_aside_last(disk):
    config = load_config(None, {"DSDB_DATA_DIR": str(disk.root / "other/data")}, base=str(disk.root))
    assert config.data.dir.parent != config.meta.dir.parent
    for directory in (config.meta.dir, config.data.dir):
        create(directory / "file")
    disk.check(
        lambda: _move_directories_aside(config),
        lambda root: {path.parent.name.partition("-")[0] for path in root.rglob("file")},
        {"data", "meta"},
        {"data.alone", "meta"},
        {"data.alone", "meta.alone"},
    )

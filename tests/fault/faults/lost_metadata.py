"""A node loses its metadata directory, and is brought back as docs/guides/recover-data.md describes."""

from __future__ import annotations

import contextlib
import shutil
import time
from typing import TYPE_CHECKING

from tests.fault.faults.membership import MOVE_TIMEOUT_S, data_id, kill_permanently
from tests.fault.nodes.members import change_members
from tests.fault.nodes.node import READY_TIMEOUT_S

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from tests.fault.faults.nemesis import Nemesis
    from tests.fault.nodes.node import FaultNode

_IDENTITY_CODE = 12
_PAUSE_S = 0.3


def lose_metadata(nemesis: Nemesis, node: FaultNode) -> list[int]:
    """Delete the metadata of a node, replace the node under the same address, and import its old directories."""
    nemesis.hold(node)
    try:
        kill_permanently(nemesis, node)
        nemesis.history.add("state", node=node.number, healthy=False)
        shutil.rmtree(node.disk.mount_point / "meta")
        _expect_refusal(node)
        old = _move_aside(node)
        others = [one for one in nemesis.nodes if one is not node]
        _retry("drop its registrations", lambda: _drop(node, others))
        _retry("join with an invitation", lambda: _join(node, others))
        nemesis.history.add("state", node=node.number, healthy=True)
        change_members(nemesis.nodes, "add", MOVE_TIMEOUT_S, node=data_id(nemesis, node.number))
        _retry("import its directories", lambda: _import(node, old))
        shutil.rmtree(old)
    finally:
        nemesis.release(node)
    return [node.number]


def _retry(what: str, attempt: Callable[[], str]) -> None:
    """Repeat a step that other faults can interrupt until it returns no error. Raises TimeoutError."""
    deadline_s = time.monotonic() + READY_TIMEOUT_S
    while error := attempt():
        if time.monotonic() > deadline_s:
            raise TimeoutError(f"cannot {what} within {READY_TIMEOUT_S:g} s: {error}")
        time.sleep(_PAUSE_S)


def _start_unsupervised(node: FaultNode, *arguments: str) -> None:
    """Start a daemon that is allowed to exit, so that the nemesis neither restarts nor reports it."""
    with node.lock:
        node.start(arguments=arguments)
        node.wanted = False


def _expect_refusal(node: FaultNode) -> None:
    """Raise RuntimeError unless the daemon rejects the directories and suggests the import command."""
    _start_unsupervised(node)
    assert node.process is not None
    code = node.process.wait(READY_TIMEOUT_S)
    if code != _IDENTITY_CODE or "dsdb import" not in node.log_tail():
        raise RuntimeError(f"without its metadata, node {node.number} exited with {code}: {node.log_tail(600)}")


def _move_aside(node: FaultNode) -> Path:
    old = node.disk.mount_point / "old"
    old.mkdir()
    for name in ("meta", "data", "wal", "hh"):
        with contextlib.suppress(FileNotFoundError):
            (node.disk.mount_point / name).rename(old / name)
    return old


def _drop(node: FaultNode, others: list[FaultNode]) -> str:
    error = "no other node runs"
    for member in (one for one in others if one.alive and not one.paused):
        try:
            tables = member.query("SHOW SERVERS", consistency="linearizable")[0]["series"]
            for role in ("meta", "data"):
                rows = next(table.get("values", []) for table in tables if table["name"] == f"{role}_nodes")
                for number in (row[0] for row in rows if row[2].partition(":")[0] == node.host):
                    member.query(f"DROP {role.upper()} SERVER {number}")
        except OSError as failure:
            error = str(failure)
        else:
            return ""
    return error


def _join(node: FaultNode, others: list[FaultNode]) -> str:
    output = "no other node runs"
    for member in (one for one in others if one.alive and not one.paused):
        succeeded, output = member.run_dsdb("node", "invite")
        if succeeded:
            _start_unsupervised(node, *output.splitlines()[0].split()[1:])
            if node.wait_ready(READY_TIMEOUT_S):
                node.wanted = True
                return ""
            node.kill()
            return node.log_tail(600)
    return output


def _import(node: FaultNode, old: Path) -> str:
    succeeded, output = node.run_dsdb("import", str(old), timeout_s=READY_TIMEOUT_S)
    with (node.root / "import.log").open("a") as log:
        log.write(output)
    return "" if succeeded else output[-600:] or "the command failed without a message"

"""Clusters in a private network namespace, in which a test can break the link between two daemons."""

from __future__ import annotations

import contextlib
import ctypes
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from tests.fault.machine import sandbox
from tests.live.daemons import Cluster, Daemon

if TYPE_CHECKING:
    from collections.abc import Iterator

DETECTION_S = 3.0
"""The guaranteed time after which a broken link causes no silently stale reads."""
_CLONE_NEWNET = 0x40000000
_FIRST_GROUP = 61_000


class LinkedCluster(Cluster):
    """A cluster whose daemons run in separate groups, by which the firewall recognizes their connections."""

    def add(self, **options: Any) -> Daemon:
        return super().add(
            prefix=["setpriv", f"--regid={_FIRST_GROUP + len(self.daemons)}", "--clear-groups"], **options
        )

    def block(self, source: Daemon, target: Daemon, *, reject: bool = False) -> None:
        """Drop or reject the connections from ``source`` to ``target``. Those in the other direction still work."""
        sender = ["-m", "owner", "--gid-owner", str(_FIRST_GROUP + self.daemons.index(source))]
        action = ["REJECT", "--reject-with", "tcp-reset"] if reject else ["DROP"]
        for port in (target.http_port, target.meta_port):
            sandbox.command("iptables", "-A", "OUTPUT", "-p", "tcp", "--dport", str(port), *sender, "-j", *action)

    def heal(self) -> None:
        """Restore all links."""
        sandbox.command("iptables", "-F", "OUTPUT")


@contextlib.contextmanager
def linked_cluster(root: Path) -> Iterator[LinkedCluster]:
    """Move this thread into a new network namespace and yield an empty cluster, or skip the test.

    Do not use ``tests.live.preloaded`` in the block, because its processes stay in the namespace where they started.
    """
    if why := sandbox.missing():
        pytest.skip(why)
    libc = ctypes.CDLL(None, use_errno=True)
    with Path("/proc/thread-self/ns/net").open("rb") as original:
        if libc.unshare(_CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        try:
            sandbox.command("ip", "link", "set", "lo", "up")
            with contextlib.closing(LinkedCluster(root)) as cluster:
                yield cluster
        finally:
            if libc.setns(original.fileno(), _CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

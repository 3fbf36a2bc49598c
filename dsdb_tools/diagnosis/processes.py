"""Reads /proc to find the local listening sockets, the processes that own them, and the node's process."""

from __future__ import annotations

import contextlib
import ipaddress
import os
import pwd
import re
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection

_PROC = Path("/proc")
_LISTENING = {"tcp": "0A", "tcp6": "0A", "udp": "07", "udp6": "07"}
"""The state code of a listening socket in each /proc/net table."""
_SOCKET = re.compile(r"socket:\[(\d+)\]")


class ListeningSocket(NamedTuple):
    """A listening TCP or UDP socket. ``uid`` is its owner, and ``inode`` links it to a process."""

    host: str
    port: int
    is_udp: bool
    uid: int
    inode: int


class Process(NamedTuple):
    """A process whose open files the current user can inspect."""

    pid: int
    name: str
    sockets: frozenset[int]
    files: frozenset[str]
    parent: int = 0


def listening_sockets(proc: Path = _PROC) -> list[ListeningSocket]:
    """Return all listening sockets on this host, or in this container."""
    found = []
    for table, state in _LISTENING.items():
        with contextlib.suppress(OSError):
            for line in (proc / "net" / table).read_text().splitlines()[1:]:
                fields = line.split()
                if fields[3] == state:
                    host, port = fields[1].split(":")
                    uid, inode = int(fields[7]), int(fields[9])
                    found.append(ListeningSocket(_host(host), int(port, 16), "udp" in table, uid, inode))
    return found


def _host(text: str) -> str:
    """Decode a hexadecimal address from /proc/net, which is stored as 32-bit words in host byte order."""
    raw = bytes.fromhex(text)
    words = (int.from_bytes(raw[at : at + 4], "little").to_bytes(4) for at in range(0, len(raw), 4))
    address = ipaddress.ip_address(b"".join(words))
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return str(mapped or address)


def visible_processes(proc: Path = _PROC) -> list[Process]:
    """Return the processes whose open files are visible: all processes for root, otherwise the user's own."""
    found = []
    for directory in proc.iterdir():
        if not directory.name.isdecimal():
            continue
        targets = set()
        # A process can exit or close a file at any time.
        with contextlib.suppress(OSError):
            for link in (directory / "fd").iterdir():
                with contextlib.suppress(OSError):
                    targets.add(str(link.readlink()))
            sockets = frozenset(int(match[1]) for target in targets if (match := _SOCKET.fullmatch(target)))
            name = (directory / "comm").read_text().strip()
            parent = int((directory / "stat").read_bytes().rpartition(b")")[2].split()[1])
            found.append(Process(int(directory.name), name, sockets, frozenset(targets), parent))
    return found


class Account(NamedTuple):
    """An operating system user account, with its groups."""

    uid: int
    name: str
    groups: frozenset[int]


def account_of(uid: int) -> Account:
    """Return the account with the given user ID."""
    try:
        found = pwd.getpwuid(uid)
    except KeyError:
        return Account(uid, str(uid), frozenset())
    return Account(uid, found.pw_name, frozenset(os.getgrouplist(found.pw_name, found.pw_gid)))


def node_process(processes: Collection[Process], directories: Collection[Path]) -> Process | None:
    """Return the process that has both sockets and files under ``directories`` open, or None.

    Requiring a socket distinguishes the node from a program that merely reads its files.
    """
    roots = tuple(f"{directory.resolve()}{os.sep}" for directory in directories)
    others = (one for one in processes if one.sockets and one.pid != os.getpid())
    return next((one for one in others if any(file.startswith(roots) for file in one.files)), None)


def with_service_sockets(node: Process, processes: Collection[Process]) -> Process:
    """Return a process of a supervised service with the sockets of the supervisor and of all its children."""
    is_supervised = any(one.pid == node.parent and one.name == node.name for one in processes)
    supervisor = node.parent if is_supervised else node.pid
    family = (one.sockets for one in processes if supervisor in (one.pid, one.parent))
    return node._replace(sockets=node.sockets.union(*family))

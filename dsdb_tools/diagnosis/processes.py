"""Which processes of this machine listen at a port, and which one is the node, as the kernel lists them in /proc."""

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
"""The state of a socket that waits for senders, by table."""
_SOCKET = re.compile(r"socket:\[(\d+)\]")


class ListeningSocket(NamedTuple):
    """A socket that waits for connections or datagrams; ``uid``: its account, ``inode`` tells its process."""

    host: str
    port: int
    is_udp: bool
    uid: int
    inode: int


class Process(NamedTuple):
    """A process whose open files this user may see."""

    pid: int
    name: str
    sockets: frozenset[int]
    files: frozenset[str]


def listening_sockets(proc: Path = _PROC) -> list[ListeningSocket]:
    """Every one of this machine, or container."""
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
    """The address of a hexadecimal one, each four bytes of which have the order of this machine."""
    raw = bytes.fromhex(text)
    words = (int.from_bytes(raw[at : at + 4], "little").to_bytes(4) for at in range(0, len(raw), 4))
    address = ipaddress.ip_address(b"".join(words))
    mapped = address.ipv4_mapped if isinstance(address, ipaddress.IPv6Address) else None
    return str(mapped or address)


def visible_processes(proc: Path = _PROC) -> list[Process]:
    """The processes whose open files may be seen: all for root, else those of this account."""
    found = []
    for directory in proc.iterdir():
        if not directory.name.isdecimal():
            continue
        targets = set()
        # A process may end, and a file be closed, at any moment.
        with contextlib.suppress(OSError):
            for link in (directory / "fd").iterdir():
                with contextlib.suppress(OSError):
                    targets.add(str(link.readlink()))
            sockets = frozenset(int(match[1]) for target in targets if (match := _SOCKET.fullmatch(target)))
            name = (directory / "comm").read_text().strip()
            found.append(Process(int(directory.name), name, sockets, frozenset(targets)))
    return found


class Account(NamedTuple):
    """Who runs a process."""

    uid: int
    name: str
    groups: frozenset[int]


def account_of(uid: int) -> Account:
    """The account with this number."""
    try:
        found = pwd.getpwuid(uid)
    except KeyError:
        return Account(uid, str(uid), frozenset())
    return Account(uid, found.pw_name, frozenset(os.getgrouplist(found.pw_name, found.pw_gid)))


def node_process(processes: Collection[Process], directories: Collection[Path]) -> Process | None:
    """The process that has files of these directories open, and sockets, as a node has and a program that reads not."""
    roots = tuple(f"{directory.resolve()}{os.sep}" for directory in directories)
    others = (one for one in processes if one.sockets and one.pid != os.getpid())
    return next((one for one in others if any(file.startswith(roots) for file in one.files)), None)

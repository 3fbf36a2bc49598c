"""Checks a node's directories: their permissions, their disks, and their fsync latency."""

from __future__ import annotations

import contextlib
import os
import shlex
import statistics
import tempfile
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING

from dsdb_cli.output.table import size_text
from dsdb_tools.diagnosis.doctor.findings import Finding, Urgency, judged
from dsdb_tools.diagnosis.processes import account_of
from dsdbd.diagnostics.host import file_system
from dsdbd.errors import StartError
from dsdbd.system.disk.directories import reject_unmounted
from dsdbd.system.disk.free_space import existing_parent, reserve_of, space_of, warn_below

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from dsdb_tools.diagnosis.processes import Account

_SYNCS = 20
_SYNCED_BYTES = 4096
_SLOW_SYNC_S = 0.02
"""The fsync latency that triggers a warning. Every write waits for one fsync on each owner."""
_SYNC_NEEDED = f"at most {_SLOW_SYNC_S * 1000:g} ms"
_IN_BACKGROUND = frozenset({"data"})
"""The directories whose fsync latency does not delay writes."""
_DISK_TIMEOUT_S = 10.0
_MAX_CHECKED_FILES = 1_000
"""The maximum number of files per directory whose permissions are checked."""
_IN_MEMORY = frozenset({"tmpfs", "ramfs"})
_REMOTE = frozenset({"nfs", "nfs4", "cifs", "smb3", "9p", "fuse.sshfs", "ceph", "glusterfs"})


def directory_findings(directories: Mapping[str, Path], reserve_bytes: int, account: Account) -> Iterator[Finding]:
    """Check each of the node's directories and disks, and yield the results.

    A hung disk is reported after a timeout.
    """
    for name, directory in directories.items():
        found: list[Finding] = []
        checks = threading.Thread(target=_check_directory, args=(name, directory, account, found), daemon=True)
        checks.start()
        checks.join(_DISK_TIMEOUT_S)
        yield from list(found)
        if checks.is_alive():
            yield Finding(
                Urgency.FAIL,
                f"directory {name}",
                f"{directory}: no response for {_DISK_TIMEOUT_S:g} s",
                "a responsive disk",
                "check the disk (dmesg) or the file server",
            )
            return
    yield from _disks(directories, reserve_bytes)


def _check_directory(name: str, directory: Path, account: Account, found: list[Finding]) -> None:
    found.append(_usable(name, directory, account))
    try:
        found.append(_sync_time(name, existing_parent(directory)))
    except OSError as error:
        found.append(Finding(Urgency.PASS, f"sync in {name}", f"not measured: {error.strerror}", _SYNC_NEEDED))


def _usable(name: str, directory: Path, account: Account) -> Finding:
    """Check that the node's operating system account can use the directory, or can create it."""
    subject, needed = f"directory {name}", f"usable by the account {account.name}"
    try:
        reject_unmounted([directory])
        place = existing_parent(directory)
        closed = next((one for one in reversed(place.parents) if not _has_permission(one, account, 1)), None)
        if closed is not None:
            return Finding(
                Urgency.FAIL,
                subject,
                f"{account.name} cannot access {closed}",
                needed,
                f"grant that account execute permission on {closed}, or choose another directory",
            )
        if place != directory:
            made = _has_permission(place, account, 2)
            advice = f"install -d -o {account.name} {shlex.quote(str(directory))}"
            return judged(
                subject, f"{directory} does not exist yet", needed, advice, urgency=None if made else Urgency.FAIL
            )
        other = None if _has_permission(directory, account, 7) else directory
        other = other or next((one for one in _files(directory) if not _has_permission(one, account, 6)), None)
        if other is not None:
            owner = account_of(other.stat().st_uid).name
            advice = f"run the node as {owner}, or: chown -R {account.name}: {shlex.quote(str(directory))}"
            return Finding(Urgency.FAIL, subject, f"{other} belongs to {owner}", needed, advice)
    except StartError as error:
        return Finding(Urgency.FAIL, subject, "not usable", needed, error.message)
    except PermissionError as error:
        who = " or as ".join(dict.fromkeys(("root", account.name)))
        advice = f"run 'dsdb doctor' as {who} to see more"
        return Finding(Urgency.WARN, subject, f"no permission to read {error.filename}", needed, advice)
    return Finding(Urgency.PASS, subject, str(directory), needed)


def _has_permission(path: Path, account: Account, wanted: int) -> bool:
    """Return True if the account has the ``wanted`` permission bits on a path: read 4, write 2, execute 1."""
    found = path.stat()
    if account.uid == os.geteuid():
        return os.access(path, wanted, effective_ids=True)
    if account.uid == 0:
        return True
    shift = 6 if found.st_uid == account.uid else 3 if found.st_gid in account.groups else 0
    return found.st_mode >> shift & wanted == wanted


def _files(directory: Path) -> Iterator[Path]:
    """Yield a sample of the files under a directory, top down, for a permission check.

    Files created by another user are usually near the top of the tree.
    """
    seen = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            path = Path(parent, name)
            if path.exists():
                yield path
            seen += 1
            if seen >= _MAX_CHECKED_FILES:
                return


def _sync_time(name: str, directory: Path) -> Finding:
    """Measure the fsync latency by appending to a temporary file, as the WAL does. Raises OSError."""
    took_s = []
    with tempfile.NamedTemporaryFile(dir=directory, prefix=".dsdb-doctor-") as file:
        for _ in range(_SYNCS):
            os.write(file.fileno(), bytes(_SYNCED_BYTES))
            started_s = time.perf_counter()
            os.fdatasync(file.fileno())
            took_s.append(time.perf_counter() - started_s)
    usual_s = statistics.median(took_s)
    is_waited_for = name not in _IN_BACKGROUND
    return judged(
        f"sync in {name}",
        f"{usual_s * 1000:.1f} ms, maximum {max(took_s) * 1000:.1f} ms",
        _SYNC_NEEDED if is_waited_for else "any (writes do not wait for it)",
        "writes wait for each fsync: use a faster disk for this directory, and send larger batches",
        urgency=Urgency.WARN if usual_s > _SLOW_SYNC_S and is_waited_for else None,
    )


def _disks(directories: Mapping[str, Path], reserve_bytes: int) -> Iterator[Finding]:
    """Check each file system that holds any of the node's directories, and yield the results."""
    together: dict[int, list[str]] = {}
    for name, directory in directories.items():
        with contextlib.suppress(OSError):
            together.setdefault(existing_parent(directory).stat().st_dev, []).append(name)
    for names in together.values():
        place = existing_parent(directories[names[0]])
        space, system = space_of(place), file_system(place)
        reserve = reserve_of(space.total, reserve_bytes)
        urgency, advice = None, ""
        if system.kind in _IN_MEMORY:
            urgency, advice = Urgency.WARN, "data on this file system is lost when the host restarts: use a disk"
        elif system.kind in _REMOTE:
            urgency, advice = Urgency.WARN, "use a local disk: a network file system slows down every write"
        elif system.kind == "overlay":
            urgency, advice = (
                Urgency.WARN,
                "data on this file system is lost when the container is removed: mount a volume",
            )
        if space.free < warn_below(space.capacity, reserve):
            urgency = Urgency.FAIL if space.free < reserve else Urgency.WARN
            advice = (
                "free up space or enlarge the disk: writes are rejected when free space falls below "
                f"{size_text(reserve)}"
            )
        yield judged(
            f"disk of {', '.join(names)}",
            f"{size_text(space.free)} of {size_text(space.total)} free, {system.kind} on {system.source}",
            f"{size_text(warn_below(space.capacity, reserve))} free on a local disk",
            advice,
            urgency=urgency,
        )

"""Startup errors for unusable directories: an unmounted or full disk, or missing permissions.

The stored data is intact in these cases, so no message advises restoring or removing it.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import pwd
import re
import shlex
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from dsdbd.errors import StartError, StorageFull
from dsdbd.system.disk.free_space import FULL_ERRNOS, inode_note
from dsdbd.system.installation.config_discovery import STATE_DIR_VARIABLE

PROCESSES_DIR = ".processes"
"""The subdirectory of each configured directory that holds the files of the processes after the first."""
_FSTAB = Path("/etc/fstab")
_OCTAL = re.compile(r"\\([0-7]{3})")
_UNUSABLE_ERRNOS = {errno.EACCES, errno.EPERM, errno.EROFS, *FULL_ERRNOS}
_QUOTED_PATH = re.compile(r"'(/[^']*)'")


def reject_unmounted(directories: Iterable[Path], fstab: Path = _FSTAB) -> None:
    """Raise StartError if a directory belongs on a disk that ``fstab`` lists but that is not mounted.

    Otherwise the daemon would start as a new, empty node in the directory under the mount point.
    """
    places = list(_mount_points(fstab))
    for directory in directories:
        real = directory.resolve()
        for link in (directory, *directory.parents):
            if link.is_symlink() and not link.exists():
                raise StartError(
                    f"{link} points to {link.readlink()}, which does not exist: mount its disk, or create it"
                )
        for place in places:
            if real.is_relative_to(place) and not os.path.ismount(place):
                raise StartError(
                    f"{directory} is under the mount point {place}, which is listed in {fstab} but not mounted: "
                    "mount it"
                )


def _mount_points(fstab: Path) -> Iterator[Path]:
    try:
        lines = fstab.read_text(errors="surrogateescape").splitlines()
    except OSError:
        return
    for line in lines:
        fields = line.split()
        if len(fields) < 2 or fields[0].startswith("#") or not fields[1].startswith("/"):
            continue
        # A bind mount of the same file system cannot be distinguished from a plain directory.
        if len(fields) > 3 and {"bind", "rbind"} & set(fields[3].split(",")):
            continue
        yield Path(_OCTAL.sub(lambda match: chr(int(match[1], 8)), fields[1])).resolve()


def refusal(error: BaseException, directories: Collection[Path]) -> StartError | None:
    """Convert a file error in one of the node's directories to a StartError. Return None for other errors."""
    cause: BaseException | None = error
    while cause is not None:
        if isinstance(cause, OSError) and cause.errno in _UNUSABLE_ERRNOS:
            # Arrow errors contain the path only in their message.
            named = _QUOTED_PATH.search(str(cause))
            path = Path(named[1] if named else "")
            for own in directories:
                if path.is_relative_to(own) or own.is_relative_to(path):
                    return _directory_error(path, own, directories, cause.errno)
        cause = cause.__cause__ or cause.__context__
    return None


def _directory_error(path: Path, own: Path, directories: Iterable[Path], number: int) -> StartError:
    if number in FULL_ERRNOS:
        return StorageFull(f"no space left for {path}{inode_note(path)}: free disk space or inodes (df -h, df -i)")
    if os.environ.get(STATE_DIR_VARIABLE) and own.is_relative_to(state_dir := os.environ[STATE_DIR_VARIABLE]):
        remedy = (
            f"mount a writable volume at {state_dir}"
            if number == errno.EROFS
            else f"give user {os.geteuid()} write access to {state_dir} and its contents, with chown -R on the volume "
            "or with securityContext.fsGroup in Kubernetes"
        )
        return StartError(f"cannot write to {path}: {os.strerror(number)}; {remedy}")
    if number == errno.EROFS:
        return StartError(
            f"{path} is read-only: mount its disk read-write, or give the service write access (with systemd, set "
            "ReadWritePaths= using `systemctl edit`)"
        )
    account = _account()
    closed = next((one for one in reversed(own.parents) if one.exists() and not os.access(one, os.X_OK)), None)
    if closed is not None:
        what_to_do = f"give it access to {closed}"
    elif os.access(own, os.F_OK):
        # If the daemon was ever started manually as root, any of the directories may contain root-owned files.
        places = " ".join(shlex.quote(str(one)) for one in directories if os.access(one, os.F_OK))
        what_to_do = f"the files may have been created by another account: chown -R {account}: {places}"
    else:
        what_to_do = f"create the directory: install -d -o {account} {path}"
    return StartError(f"the account {account} cannot access {path}; {what_to_do}")


def lock_until_exit(directory: Path) -> None:
    """Lock a directory until the process exits, so that `dsdb import` can tell that it is in use."""
    with contextlib.suppress(OSError):
        descriptor = os.open(directory, os.O_RDONLY | os.O_CLOEXEC)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            os.close(descriptor)


def is_locked(path: Path) -> bool:
    """Return whether a process holds an exclusive lock on a file or directory. Works on a read-only file system."""
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    finally:
        os.close(descriptor)
    return False


def _account() -> str:
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return str(os.geteuid())

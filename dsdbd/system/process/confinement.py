"""Sandboxing for child processes: restricted file access, a memory limit, and termination with the parent.

The restrictions use Linux interfaces and have no effect on other systems.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import resource
import signal
import stat
import struct
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

_LIBC = ctypes.CDLL(None, use_errno=True)
_PR_SET_PDEATHSIG, _PR_SET_NO_NEW_PRIVS = 1, 38
_CAPABILITY_VERSION, _FILE_CAPABILITIES = 0x20080522, 0b110
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
"""Landlock's system calls, which have the same numbers on all common architectures."""
_O_PATH = getattr(os, "O_PATH", 0o10000000)  # missing if Python was built for old kernels, as by conda-forge
_ABI_VERSION, _PATH_BENEATH = 1, 1
_EXECUTE, _WRITE_FILE, _READ_FILE, _READ_DIR, _TRUNCATE = 1, 2, 4, 8, 1 << 14
_FILE_RIGHTS = _EXECUTE | _WRITE_FILE | _READ_FILE | _TRUNCATE
_READ_RIGHTS = _EXECUTE | _READ_FILE | _READ_DIR


def make_expendable(parent_pid: int) -> None:
    """Make this process exit with its parent, disable core dumps, and make it the OOM killer's first target."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if sys.platform == "linux":
        with contextlib.suppress(OSError):
            Path("/proc/self/oom_score_adj").write_text("1000")
    exit_with_parent(parent_pid)


def exit_with_parent(parent_pid: int) -> None:
    """Make the kernel kill this process when its parent exits."""
    if sys.platform == "linux":
        _call("prctl", _PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if os.getppid() != parent_pid:
        os._exit(0)


def limit_memory_growth(max_bytes: int) -> None:
    """Make allocations fail once the writable address space has grown by ``max_bytes``."""
    with contextlib.suppress(OSError, ValueError):
        data_pages = int(Path("/proc/self/statm").read_text().split()[5])
        limit = data_pages * resource.getpagesize() + max_bytes
        resource.setrlimit(resource.RLIMIT_DATA, (limit, limit))


def hide_files(hidden: Sequence[Path], readable: Sequence[Path], writable: Sequence[Path]) -> str:
    """Block access to the ``hidden`` paths for this thread and any threads or processes that it starts.

    ``readable`` and ``writable`` are exceptions within hidden directories. The caller also loses access to the memory
    and environment of other processes. Returns an empty string on success, or the reason why the kernel cannot apply
    the restriction.
    """
    if sys.platform != "linux":
        return "Landlock requires Linux"
    resolved = {path.resolve() for path in hidden}
    try:
        version = _call("syscall", _CREATE_RULESET, None, 0, _ABI_VERSION)
        all_rights = (1 << (12 + min(version, 3))) - 1
        ruleset = _call("syscall", _CREATE_RULESET, struct.pack("=Q", all_rights), 8, 0)
        try:
            for path in (*_everything_except(resolved), *writable):
                _allow(ruleset, path, all_rights)
            for path in map(Path.resolve, readable):
                if not any(one.is_relative_to(path) for one in resolved):
                    _allow(ruleset, path, _READ_RIGHTS)
            _call("prctl", _PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
            _call("syscall", _RESTRICT_SELF, ruleset, 0)
            _drop_capabilities()
        finally:
            os.close(ruleset)
    except OSError as error:
        return f"Landlock is not available: {error.strerror}"
    return ""


def _drop_capabilities() -> None:
    """Drop all capabilities except those that override file permissions, so that root cannot bypass Landlock."""
    header, sets = ctypes.create_string_buffer(struct.pack("=Ii", _CAPABILITY_VERSION, 0)), (ctypes.c_uint32 * 6)()
    _call("capget", header, sets)
    if any(sets):  # systemd's system call filter rejects capset for an unprivileged account.
        _call("capset", header, struct.pack("=6I", *(one & _FILE_CAPABILITIES for one in sets[:3]), 0, 0, 0))


def _everything_except(hidden: set[Path]) -> Iterator[Path]:
    """Yield the largest directory trees that contain no hidden path, since Landlock rules can only grant access."""
    parents = {parent for path in hidden for parent in path.parents}
    for parent in parents:
        if hidden.isdisjoint((parent, *parent.parents)):
            with contextlib.suppress(OSError):
                yield from (path for path in parent.iterdir() if path not in hidden and path not in parents)


def _allow(ruleset: int, path: Path, rights: int) -> None:
    # A path may have disappeared, or be on a file system that Landlock does not govern.
    with contextlib.suppress(OSError):
        descriptor = os.open(path, _O_PATH | os.O_NOFOLLOW)
        try:
            is_directory = stat.S_ISDIR(os.fstat(descriptor).st_mode)
            rule = struct.pack("=Qi", rights if is_directory else rights & _FILE_RIGHTS, descriptor)
            _call("syscall", _ADD_RULE, ruleset, _PATH_BENEATH, rule, 0)
        finally:
            os.close(descriptor)


def _call(function: str, *arguments: object) -> int:
    values = [ctypes.c_long(one) if isinstance(one, int) else one for one in arguments]
    result: int = getattr(_LIBC, function)(*values)
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result

"""Gives each node the same CPU quota, in cgroups below the cgroup of the benchmark."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks.tsbs.processes import process_family

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_MOUNT = Path("/sys/fs/cgroup/cpu")
_PERIOD_US = 50_000


@contextlib.contextmanager
def cpu_quota(pids: Sequence[int], cores: float) -> Iterator[None]:
    """Limit each process, together with its children. Raise OSError if the cgroups cannot be created."""
    entries = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    own = next((path for _, controllers, path in entries if "cpu" in controllers.split(",")), None)
    if own is None:
        raise OSError("--quota needs the CPU controller of cgroup v1")
    with contextlib.ExitStack() as stack:
        for pid in pids:
            group = _MOUNT / own.lstrip("/") / f"dsdb-scale-{pid}"
            group.mkdir()
            stack.callback(_remove, group)
            (group / "cpu.cfs_period_us").write_text(str(_PERIOD_US))
            (group / "cpu.cfs_quota_us").write_text(str(round(cores * _PERIOD_US)))
            for member in process_family(pid):
                (group / "cgroup.procs").write_text(str(member))
        yield


def _remove(group: Path) -> None:
    for pid in (group / "cgroup.procs").read_text().split():
        with contextlib.suppress(ProcessLookupError):
            (group.parent / "cgroup.procs").write_text(pid)
    group.rmdir()

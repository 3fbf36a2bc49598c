"""Deletes the directories of a drained process. A marker is written first, so that a restart resumes the deletion."""

from __future__ import annotations

import os
import shutil
import time
from typing import TYPE_CHECKING

import structlog

from dsdbd.config import directories_of
from dsdbd.config.processes import process_directory
from dsdbd.errors import StorageFailed
from dsdbd.system.disk.durable_files import fsync_dir, make_dirs

if TYPE_CHECKING:
    from pathlib import Path

    from dsdbd.config import Config
    from dsdbd.system.process.supervision import SupervisorLink

log = structlog.get_logger("supervisor")
_RETIRED = "retired"


def is_retired(service: Config, number: int) -> bool:
    """Return True if the deletion of a process's directories was interrupted."""
    return os.path.lexists(process_directory(service.meta.dir, _RETIRED, number))


def delete_directories(service: Config, number: int, _: SupervisorLink) -> int:
    """Delete the directories of a process that the cluster has drained and removed. Raises StorageFailed."""
    marker = process_directory(service.meta.dir, _RETIRED, number)
    try:
        marker.mkdir(parents=True, exist_ok=True)
        fsync_dir(marker.parent)
        for kind, path in directories_of(service).items():
            own = process_directory(path, kind, number)
            _keep_files_set_aside(own, path, number)
            doomed = own if kind == "meta" else own.parent
            if doomed.exists():
                shutil.rmtree(doomed)
                fsync_dir(doomed.parent)
        shutil.rmtree(marker.parent)
        fsync_dir(marker.parent.parent)
    except OSError as error:
        raise StorageFailed(f"cannot delete the directories of the drained process: {error}") from error
    return 0


def _keep_files_set_aside(own: Path, configured: Path, number: int) -> None:
    """Move a directory away if it has files that the node has kept for the operator, which a drain does not copy."""
    # This runs in a child. The supervisor itself must not load the storage engine.
    from dsdbd.storage.problems import CORRUPT_DIR
    from dsdbd.storage.store import SET_ASIDE_DIR

    if any(any(own.glob(pattern)) for pattern in (f"{SET_ASIDE_DIR}/*", f"**/{CORRUPT_DIR}/*", "*/aside.wal")):
        place = configured / SET_ASIDE_DIR / f"process-{number}-{time.time_ns()}"
        make_dirs(place)
        own.rename(place / own.name)
        fsync_dir(place)
        log.warning("files of a drained process kept", process=number, path=str(place))

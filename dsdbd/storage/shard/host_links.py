"""Shows the shards of all processes of a host in the first process's data directory, for outside Parquet readers.

A shard of another process appears as the symbolic link ``<database>/<policy>/<shard ID>.link``. The links are derived
from the directories alone, and DSDB never reads through them. While a shard moves, its link stays with the old copy.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
from typing import TYPE_CHECKING

from dsdbd.system.disk import durable_files
from dsdbd.system.disk.directories import PROCESSES_DIR

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from pathlib import Path

_SUFFIX = ".link"


def is_host_link(path: Path) -> bool:
    """Return True if ``path`` is a link to a shard that can also be found under its own process's directory."""
    return path.suffix == _SUFFIX and path.is_symlink() and (path.parent.parent.parent / PROCESSES_DIR).is_dir()


def update_link(shard: Path) -> None:
    """Update the link of a shard after any process has created or removed the directory ``shard``.

    A failure is only logged. The shard's next flush or the next startup tries again.
    """
    data_dir = shard.parent.parent.parent
    first, relative = _first_directory(data_dir), shard.relative_to(data_dir)
    link = (first / relative).with_suffix(_SUFFIX)
    try:
        if (first / PROCESSES_DIR).is_dir():
            with _locked(first / PROCESSES_DIR):
                if not (link.is_symlink() and link.exists()):
                    _replace(link, _target(first, relative))
        elif link.is_symlink():
            _replace(link, None)
    except OSError as error:
        import structlog  # SQL workers load this module but never log, and the import would delay their start.

        log = structlog.get_logger("storage")
        log.warning("cannot update the link for outside readers of a shard", path=str(link), reason=str(error))


def repair_links(data_dir: Path, shards: Iterable[Path]) -> None:
    """Bring the links up to date at startup, because a crash may have interrupted an update."""
    first = _first_directory(data_dir)
    linked = (link.with_suffix("") for link in first.glob(f"*/*/*{_SUFFIX}") if link.stem.isdecimal())
    for shard in {*linked, *(shards if first != data_dir else ())}:
        update_link(shard)


def _first_directory(data_dir: Path) -> Path:
    return data_dir.parents[2] if data_dir.parent.parent.name == PROCESSES_DIR else data_dir


@contextlib.contextmanager
def _locked(directory: Path) -> Iterator[None]:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _target(first: Path, relative: Path) -> Path | None:
    """Return the directory to link to, or None if the shard is gone or is visible without a link."""
    copies = [first / relative, *(one / "data" / relative for one in sorted((first / PROCESSES_DIR).iterdir()))]
    found = next((one for one in copies if (one / "shard.json").exists()), None)
    return None if found == copies[0] else found


def _replace(link: Path, target: Path | None) -> None:
    if existed := os.path.lexists(link):
        link.unlink()
    if target is not None:
        try:
            _create(link, target)
        except FileNotFoundError:  # The first process has just removed the empty parent.
            _create(link, target)
    elif existed:
        with contextlib.suppress(OSError):
            link.parent.rmdir()
            link.parent.parent.rmdir()


def _create(link: Path, target: Path) -> None:
    durable_files.make_dirs(link.parent)
    # The directory of a database may itself be a link to another disk.
    link.symlink_to(os.path.relpath(target.resolve(), link.parent.resolve()))

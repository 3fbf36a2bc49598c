"""Lists the storage directories in a node's configuration."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

    from dsdbd.config.schema.sections import Config


def directories_of(config: Config) -> dict[str, Path]:
    """Return the directories that this node uses, keyed by purpose: meta, data, wal and hh."""
    found = {"meta": config.meta.dir}
    if config.data.enabled:
        found |= {"data": config.data.dir, "wal": config.data.wal_dir}
    return found | ({"hh": config.hinted_handoff.dir} if config.hinted_handoff.enabled else {})

"""Determines which changes in a reloaded configuration a running daemon can apply. This module performs no I/O.

``LocalNode.config`` holds the effective settings. Settings marked ``RELOADED`` are read from it on every use, so
replacing the object applies them. All other settings keep their startup values.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import replace

from dsdbd.config.render import shown
from dsdbd.config.schema.table import SECTIONS
from dsdbd.config.sources import key_name

if TYPE_CHECKING:
    from dsdbd.config.schema.sections import Config


class Reload(NamedTuple):
    """The result of a reload: the new effective ``config`` and the changed settings, with secrets redacted."""

    config: Config
    taken: tuple[str, ...]
    need_restart: tuple[str, ...]


def apply_reload(running: Config, read: Config) -> Reload:
    """Apply the reloadable settings of the newly ``read`` configuration to the ``running`` configuration.

    The result also lists the changes that require a restart.
    """
    taken: list[str] = []
    need_restart: list[str] = []
    changes: dict[str, Any] = {}
    for section in SECTIONS.values():
        before, after = section.entries(running), section.entries(read)
        if len(before) != len(after):
            need_restart.append(f"{section.title}: {len(after)} instead of {len(before)}")
            continue
        for (index, old), (_, new) in zip(before, after, strict=True):
            values: dict[str, Any] = {}
            for key, setting in section.settings.items():
                value = getattr(new, setting.attribute)
                if value == getattr(old, setting.attribute):
                    continue
                if setting.reloads:
                    values[setting.attribute] = value
                named = f"{key_name((section.name, index, key))} = {shown(setting, value)}"
                (taken if setting.reloads else need_restart).append(named)
            if values:
                changes[section.attribute] = replace(old, **values)
    return Reload(replace(running, **changes), tuple(taken), tuple(need_restart))

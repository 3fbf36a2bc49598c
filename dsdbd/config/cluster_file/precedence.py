"""Decides which lines of dsdb.conf are overridden by the cluster file. This module performs no I/O.

A line that repeats a built-in default is overridden, because a generated file lists every default. A loopback address
is never a built-in default, so it takes precedence over the cluster file unless it was written by the package rather
than by the operator.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.config import generated_file
from dsdbd.config.schema.setting import parse_value, value_to_toml
from dsdbd.config.schema.table import SECTIONS
from dsdbd.config.sources import key_name

if TYPE_CHECKING:
    from dsdbd.config.sources import Source


def drop_defaults(file: Source, text: str, cluster: Source) -> None:
    """Remove the settings that the cluster file overrides from ``file``, whose content is ``text``.

    A warning is added if the operator may have set a removed value on purpose.
    """
    for key_path, given in list(file.given.items()):
        shared = cluster.given.get(key_path)
        if shared is None:
            continue
        setting = SECTIONS[key_path[0]].settings[key_path[2]]
        if given.value == parse_value(setting, setting.default):
            reason = "" if generated_file.is_generated(text) else "it only repeats the default"
        elif not setting.packaged or given.value != parse_value(setting, setting.packaged):
            continue
        elif generated_file.is_marked(text, given.line):
            reason = ""
        elif generated_file.is_from_released_package(text, given.line):
            reason = (
                "it is the package's default. To keep the API on this host, remove the comment above the line; to "
                "accept the cluster file's address, remove the line"
            )
        else:
            continue
        del file.given[key_path]
        if reason and shared.value != given.value:
            used = f"{value_to_toml(setting, shared.value)} ({shared.origin})"
            file.ignore(
                key_name(key_path), given.origin, f"the cluster file overrides it with {used}, because {reason}"
            )

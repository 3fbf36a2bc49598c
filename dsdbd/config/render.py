"""Prints a configuration as a TOML file, each setting below its help. Reading the file gives an equal configuration."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator
from typing import Any

import msgspec

from dsdbd.config.generated_file import HEADER, PACKAGE_MARK
from dsdbd.config.schema import setting as settings
from dsdbd.config.schema.sections import Config
from dsdbd.config.schema.setting import Kind, Setting, Value
from dsdbd.config.schema.table import SECTIONS, TOP, Section
from dsdbd.config.sources import SECRET_KEY, origin_name
from dsdbd.text.redaction import REDACTED, redact

_WIDTH = 100
_HEADER = f"""\
{HEADER} The values below are in force; a line that is removed takes its default.
# Durations are written "500ms", "10s", "1m30s", "168h", "7d"; sizes are bytes, or "64k", "25m", "1g".
# An address is "host:port", ":port" for every interface, or "[::1]:port".
# Every setting can also be given as an environment variable, e.g. DSDB_META_DIR for dir in [meta].
"""


def render_config(config: Config, *, secrets: bool = True) -> str:
    """The text of a file that gives exactly ``config``; without ``secrets`` they are replaced, to show it to others."""
    empty = [section for section in SECTIONS.values() if section.is_array and not getattr(config, section.attribute)]
    parts = [_HEADER, _table(SECTIONS[TOP], config, config, secrets)]
    # An array without entries has no header to stand under, and must come before the first section.
    parts += [f"{section.name} = []\n" for section in empty]
    for section in SECTIONS.values():
        if section.is_array:
            parts += [_titled(section, entry, config, secrets) for entry in getattr(config, section.attribute)]
        elif section.name:
            parts.append(_titled(section, getattr(config, section.attribute), config, secrets))
    return "\n".join(parts)


class ShownSetting(msgspec.Struct, frozen=True):
    """A setting and its value for people, without secrets. ``origin``: where it was given; empty for the default."""

    section: str
    name: str
    value: str
    default_value: str
    origin: str
    help: str
    needs_restart: bool


def shown_settings(config: Config) -> Iterator[ShownSetting]:
    """Every setting in force; the entries of arrays have their number in the section: ``udp.0``."""
    for section in SECTIONS.values():
        for index, entry in section.entries(config):
            title = section.name if index is None else f"{section.name}.{index}"
            for key, setting in section.settings.items():
                value = shown(setting, getattr(entry, setting.attribute)).strip('"')
                default = shown(setting, settings.parse_value(setting, setting.default)).strip('"')
                origin = config.origins.get(origin_name((section.name, index, key)), "")
                yield ShownSetting(title, key, value, default, origin, help_line(setting), not setting.reloads)


def changed_settings(config: Config) -> str:
    """A line for each setting that was given another value than its default, with its origin; without secrets."""
    lines = []
    for section in SECTIONS.values():
        for index, entry in section.entries(config):
            for key, setting in section.settings.items():
                name, value = origin_name((section.name, index, key)), getattr(entry, setting.attribute)
                if name in config.origins and value != settings.parse_value(setting, setting.default):
                    lines.append(f"{name} = {shown(setting, value)}  # {config.origins[name]}\n")
    return "".join(lines)


def _titled(section: Section, values: object, config: Config, secrets: bool) -> str:
    return f"{_comment(section.help)}{section.title}\n{_table(section, values, config, secrets)}"


def _table(section: Section, values: Any, config: Config, secrets: bool) -> str:
    lines = []
    for key, setting in section.settings.items():
        value = getattr(values, setting.attribute)
        text = settings.value_to_toml(setting, value) if secrets else shown(setting, value)
        if setting.packaged and value == setting.packaged and f"{section.name}.{key}" not in config.origins:
            text += f"  {PACKAGE_MARK}"
        lines.append(f"{_comment(help_line(setting))}{key} = {text}\n")
    return "".join(lines)


def shown(setting: Setting, value: Value) -> str:
    """A value as TOML, without secrets. A path to a file with one is none."""
    if value and SECRET_KEY.search(setting.key) and setting.kind in (Kind.STRING, Kind.LIST):
        return f'"{REDACTED}"'
    return redact(settings.value_to_toml(setting, value))


def help_line(setting: Setting) -> str:
    """The help of a setting with its unit and its choices."""
    text = setting.help
    if setting.kind is Kind.SIZE:
        text += f" In {setting.unit}."
    if setting.choices:
        text += f" One of {', '.join(setting.choices)}."
    return text


def _comment(text: str) -> str:
    return "".join(f"# {line}\n" for line in textwrap.wrap(text, _WIDTH))

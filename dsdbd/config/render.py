"""Renders a configuration as a commented TOML file. Loading that file yields an equal configuration."""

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
{HEADER} These are the effective values; remove a line to use its default.
# Durations are written "500ms", "10s", "1m30s", "168h", "7d"; sizes are bytes, or "64k", "25m", "1g".
# An address is "host:port", ":port" for all interfaces, or "[::1]:port".
# Every setting can also be set with an environment variable, e.g. DSDB_META_DIR for dir in [meta].
"""


def render_config(config: Config, *, secrets: bool = True) -> str:
    """Render ``config`` as a TOML file. If ``secrets`` is False, secrets are redacted so that it can be shared."""
    empty = [section for section in SECTIONS.values() if section.is_array and not getattr(config, section.attribute)]
    parts = [_HEADER, _table(SECTIONS[TOP], config, config, secrets)]
    # An empty array of tables has no header, so it must be written as a key before the first section.
    parts += [f"{section.name} = []\n" for section in empty]
    for section in SECTIONS.values():
        if section.is_array:
            parts += [_titled(section, entry, config, secrets) for entry in getattr(config, section.attribute)]
        elif section.name:
            parts.append(_titled(section, getattr(config, section.attribute), config, secrets))
    return "\n".join(parts)


class ShownSetting(msgspec.Struct, frozen=True):
    """A setting formatted for display, without secrets. ``origin`` is where it was set, or empty for a default."""

    section: str
    name: str
    value: str
    default_value: str
    origin: str
    help: str
    needs_restart: bool


def shown_settings(config: Config) -> Iterator[ShownSetting]:
    """Yield every effective setting. An array entry has its index in the section name, as in ``udp.0``."""
    for section in SECTIONS.values():
        for index, entry in section.entries(config):
            title = section.name if index is None else f"{section.name}.{index}"
            for key, setting in section.settings.items():
                value = shown(setting, getattr(entry, setting.attribute)).strip('"')
                default = shown(setting, settings.parse_value(setting, setting.default)).strip('"')
                origin = config.origins.get(origin_name((section.name, index, key)), "")
                yield ShownSetting(title, key, value, default, origin, help_line(setting), not setting.reloads)


def changed_settings(config: Config) -> str:
    """Return one line for each setting that differs from its default, with its origin. Secrets are redacted."""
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
    """Format a value as TOML, with secrets redacted. The path of a secret file is not itself a secret."""
    if value and SECRET_KEY.search(setting.key) and setting.kind in (Kind.STRING, Kind.LIST):
        return f'"{REDACTED}"'
    return redact(settings.value_to_toml(setting, value))


def help_line(setting: Setting) -> str:
    """Return a setting's help text, followed by its unit or its allowed values."""
    text = setting.help
    if setting.kind is Kind.SIZE:
        text += f" In {setting.unit}."
    if setting.choices:
        text += f" One of {', '.join(setting.choices)}."
    return text


def _comment(text: str) -> str:
    return "".join(f"# {line}\n" for line in textwrap.wrap(text, _WIDTH))

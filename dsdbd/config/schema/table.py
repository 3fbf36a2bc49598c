"""Builds a table of the sections and their settings from the classes in ``sections.py``."""

from __future__ import annotations

import typing
from typing import Any

import msgspec

from dsdbd.config.schema import removed, sections
from dsdbd.config.schema.setting import RELOADED, Setting

ENVIRONMENT_PREFIXES = ("INFLUXDB_", "DSDB_")
"""The prefixes of the environment variables that override settings, in increasing order of precedence."""
TOP = ""
"""The section name of the top-level settings, which precede all sections in the file."""

_HYPHENATED = ("shard-precreation", "hinted-handoff", "anti-entropy")


class Section(msgspec.Struct, frozen=True):
    """One section of the configuration file."""

    name: str
    attribute: str
    cls: type[Any]
    is_array: bool
    settings: dict[str, Setting]
    without_effect: dict[str, str]
    """Keys that are accepted but ignored, each with the reason."""

    @property
    def title(self) -> str:
        """The section header as written in the file, or an empty string for the top level."""
        return f"[[{self.name}]]" if self.is_array else f"[{self.name}]" if self.name else ""

    @property
    def known(self) -> tuple[str, ...]:
        """Every key the section accepts."""
        return (*self.settings, *self.without_effect)

    @property
    def help(self) -> str:
        """A one-sentence description of the section, taken from the first line of its class docstring."""
        text = (self.cls.__doc__ or "").splitlines()[0].partition(": ")[2]
        return text[:1].upper() + text[1:]

    def entries(self, config: sections.Config) -> list[tuple[int | None, Any]]:
        """Return this section's values in ``config``, as one (index, values) pair per TOML table.

        The index is None unless the section is an array of tables, such as ``[[udp]]``.
        """
        found: Any = getattr(config, self.attribute) if self.name else config
        return list(enumerate(found)) if self.is_array else [(None, found)]


def _section(name: str, attribute: str, cls: type[Any], *, is_array: bool) -> Section:
    settings = {}
    for hint in typing.get_type_hints(cls, include_extras=True).values():
        if metadata := getattr(hint, "__metadata__", ()):
            setting, *marks = metadata
            assert isinstance(setting, Setting)
            settings[setting.key] = msgspec.structs.replace(setting, reloads=RELOADED in marks)
    without_effect = removed.WITHOUT_EFFECT.get(name, {})
    assert not settings.keys() & without_effect.keys()
    return Section(name, attribute, cls, is_array, settings, without_effect)


def _sections() -> dict[str, Section]:
    found = {TOP: _section(TOP, "", sections.Config, is_array=False)}
    for attribute, hint in typing.get_type_hints(sections.Config).items():
        arguments = typing.get_args(hint)
        cls = arguments[0] if arguments else hint
        if isinstance(cls, type) and issubclass(cls, msgspec.Struct):
            hyphenated = attribute.replace("_", "-")
            name = hyphenated if hyphenated in _HYPHENATED else attribute
            found[name] = _section(name, attribute, cls, is_array=bool(arguments))
    return found


SECTIONS: dict[str, Section] = _sections()
"""Every configuration section by name, in the order in which they are printed; the top level is ``""``."""


def environment_suffix(section: str, key: str, index: int | None = None) -> str:
    """Return an environment variable's name without its prefix, such as ``GRAPHITE_0_ENABLED``."""
    parts = [section] if section else []
    parts += [] if index is None else [str(index)]
    return "_".join([*parts, key]).replace("-", "_").replace(".", "_").upper()

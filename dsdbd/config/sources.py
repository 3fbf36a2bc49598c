"""Settings of one source in a flat form, and the readers of environment variables and flags. Pure.

Each source checks its values itself, so a mistake in the file is reported although a variable overrides it.
"""

from __future__ import annotations

import difflib
import itertools
import json
import re
from collections.abc import Collection, Iterable, Mapping

import msgspec

from dsdbd.config.line_numbers import KeyPath
from dsdbd.config.schema import setting as settings
from dsdbd.config.schema import table
from dsdbd.config.schema.removed import (
    RENAMED_SECTIONS,
    SECTIONS_WITHOUT_EFFECT,
    VARIABLES_OF_THE_IMAGE,
    WITHOUT_EFFECT,
)
from dsdbd.config.schema.sections import ConfigWarning
from dsdbd.config.schema.setting import Kind, Setting, Value
from dsdbd.config.schema.table import SECTIONS, TOP
from dsdbd.text.redaction import redact
from dsdbd.text.typed_text import visible

RANK_CLUSTER_FILE, RANK_FILE, RANK_FLAGS = -1, 0, 3
_MAX_SHOWN_CHARACTERS = 80
SECRET_KEY = re.compile(r"secret|pass|pwd|token|credential|(?:^|[-_])(?:pw|key|pin)(?:$|[-_])", re.IGNORECASE)
"""Keys whose value no message shows, also those of other programs."""

OTHER_VARIABLES = frozenset({"CONFIG_PATH", "LOG_FORMAT", "OPTS", "USERNAME", "PASSWORD", "DEFAULTS", "URL"})
"""Variables with the prefixes of settings that the daemon reads elsewhere, or the shell, or the Python client."""
_ONLY_WITH_OWN_PREFIX = frozenset({"LOG_FORMAT", "OPTS", "DEFAULTS"})


class GivenValue(msgspec.Struct, frozen=True):
    """A checked value and its origin, such as a file with its line."""

    value: Value
    origin: str
    rank: int
    line: int = 0


class Problem(msgspec.Struct, frozen=True):
    """One line of a ConfigError."""

    rank: int
    line: int
    text: str


class Source(msgspec.Struct):
    """The settings of one source, with the problems and warnings found there."""

    given: dict[KeyPath, GivenValue] = msgspec.field(default_factory=dict)
    entries: dict[str, int] = msgspec.field(default_factory=dict)
    """Number of entries of each array of tables in the source."""
    problems: list[Problem] = msgspec.field(default_factory=list)
    failed: set[KeyPath] = msgspec.field(default_factory=set)
    warnings: list[ConfigWarning] = msgspec.field(default_factory=list)

    def put(self, key_path: KeyPath, setting: Setting, raw: object, *, origin: str, line: int, rank: int) -> None:
        """Check ``raw`` and store its value, or the problem."""
        try:
            value = settings.parse_value(setting, raw)
        except ValueError as error:
            self.failed.add(key_path)
            shown = shown_setting(key_name(key_path), key_path[2], raw)
            self.problems.append(Problem(rank, line, f"{origin}: {shown}: {error}"))
            return
        # An empty text without a meaning of its own is "not set"; an empty directory is judged by the rules.
        if value is not None or setting.kind is Kind.PATH:
            self.given[key_path] = GivenValue(value, origin, rank, line)

    def ignore(self, name: str, origin: str, reason: str) -> None:
        """Warn of a setting that has no effect."""
        self.warnings.append(no_effect(name, origin, reason))


def no_effect(name: str, origin: str, reason: str) -> ConfigWarning:
    """Return the warning about a setting that has no effect."""
    return ConfigWarning("setting has no effect", {"setting": name, "origin": origin, "reason": reason})


def key_name(key_path: KeyPath) -> str:
    """Name of a setting in messages: ``[meta] dir``, ``[[udp]] 1 database``, ``join``."""
    section, index, key = key_path
    number = "" if index is None else f" entry {index + 1}"
    return f"{SECTIONS[section].title}{number} {key}".strip()


def origin_name(key_path: KeyPath) -> str:
    """Name of a setting in ``Config.origins``: ``meta.dir``, ``udp.0.database``, ``join``."""
    section, index, key = key_path
    return ".".join(part for part in (section, "" if index is None else str(index), key) if part)


def shown_setting(name: str, key: str, raw: object) -> str:
    """A setting in a message, with its value unless that may be a secret: messages go into logs and into forums."""
    return name if SECRET_KEY.search(key) else f"{name} = {show(raw)}"


def show(raw: object) -> str:
    """A given value in a message, cut to a readable length, without the password of a URL."""
    text = visible(redact(json.dumps(raw, ensure_ascii=False, default=str)))
    return text if len(text) <= _MAX_SHOWN_CHARACTERS else text[: _MAX_SHOWN_CHARACTERS - 1] + "…"


def nearest(word: str, known: Iterable[str]) -> str:
    """The known word closest to a misspelt one; empty where none is close."""
    folded = {name.lower().replace("_", "-"): name for name in known if name}
    close = difflib.get_close_matches(word.lower().replace("_", "-"), folded, 1, 0.6)
    return folded[close[0]] if close else ""


def read_environment(environ: Mapping[str, str], entries: Mapping[str, int]) -> Source:
    """The settings in variables ``INFLUXDB_*`` and ``DSDB_*``; the latter win. An empty variable counts as not set.

    ``entries``: number of entries of each array of tables. Variables change entries and cannot add one.
    """
    source = Source()
    known = _environment_names(entries)
    for rank, prefix in enumerate(table.ENVIRONMENT_PREFIXES, RANK_FILE + 1):
        # The name with the number of an entry counts more than the one without.
        for name in sorted(environ, key=lambda name: (re.search(r"_\d+_", name) is not None, name)):
            upper, text = name.upper().replace("-", "_"), environ[name]
            suffix = upper.removeprefix(prefix)
            origin = f"environment variable {name}"
            if text and prefix != "DSDB_" and suffix != upper and suffix in _ONLY_WITH_OWN_PREFIX:
                source.ignore(name, origin, f"the variable is called DSDB_{suffix}")
            if suffix == upper or not text or suffix in OTHER_VARIABLES or (name != upper and suffix not in known):
                continue
            if removed := _KEYS_WITHOUT_EFFECT.get(re.sub(r"_\d+_", "_", suffix, count=1)):
                source.ignore(removed[0], origin, removed[1])
            elif reason := _reason_without_effect(suffix):
                source.ignore(name, origin, reason)
            elif suffix not in known or name != upper:
                source.warnings.append(_unknown_variable(name, prefix, suffix, known))
            elif suffix == "ADMIN_PORT" and environ.get(f"{prefix}ADMIN_BIND_ADDRESS"):
                source.ignore(name, origin, f"{prefix}ADMIN_BIND_ADDRESS takes precedence")
            else:
                for key_path, setting in known[suffix]:
                    source.failed.discard(key_path)
                    source.put(key_path, setting, text, origin=origin, line=0, rank=rank)
    return source


def _environment_names(entries: Mapping[str, int]) -> dict[str, list[tuple[KeyPath, Setting]]]:
    """The settings that each name sets, the prefix left out; without a number it sets all entries of an array."""
    names: dict[str, list[tuple[KeyPath, Setting]]] = {}
    for section in SECTIONS.values():
        indexes: Iterable[int | None] = range(entries.get(section.name, 0)) if section.is_array else (None,)
        titles = [section.name, *(old for old, new in RENAMED_SECTIONS.items() if new == section.name)]
        for index, title, (key, setting) in itertools.product(indexes, titles, section.settings.items()):
            for suffix in {table.environment_suffix(title, key, number) for number in (index, None)}:
                names.setdefault(suffix, []).append(((section.name, index, key), setting))
    names["ADMIN_PORT"] = names["ADMIN_BIND_ADDRESS"]
    names["LOG_LEVEL"] = names["LOGGING_LEVEL"]
    return names


def _reason_without_effect(suffix: str) -> str:
    if suffix in VARIABLES_OF_THE_IMAGE:
        return "only the container image of InfluxDB reads it; use CREATE DATABASE and CREATE USER"
    sections = (reason for name, reason in SECTIONS_WITHOUT_EFFECT.items() if suffix.startswith(f"{name.upper()}_"))
    return next(sections, "")


_KEYS_WITHOUT_EFFECT = {
    table.environment_suffix(title, key): (key_name((section, None, key)), reason)
    for section, reasons in WITHOUT_EFFECT.items()
    for title in (section, *(old for old, new in RENAMED_SECTIONS.items() if new == section))
    for key, reason in reasons.items()
}
"""The name and the reason of each setting without effect, by the suffix of its variable."""


def _unknown_variable(name: str, prefix: str, suffix: str, known: Collection[str]) -> ConfigWarning:
    # The section is easily left out.
    close = (
        suffix
        if suffix in known
        else next((name for name in known if name.endswith(f"_{suffix}")), "") or nearest(suffix, known)
    )
    return ConfigWarning(
        "environment variable names no setting", {"variable": name, "nearest": f"{prefix}{close}" if close else ""}
    )


def read_flags(flags: Mapping[str, str]) -> Source:
    """The top level settings that are given as flags, by name; an empty flag counts as not given."""
    source = Source()
    for key, text in flags.items():
        if text:
            setting = SECTIONS[TOP].settings[key]
            source.put((TOP, None, key), setting, text, origin=f"flag -{key}", line=0, rank=RANK_FLAGS)
    return source

"""A flat representation of the settings from one configuration source: a file, the environment or the flags.

This module also reads the environment variables and flags. It performs no I/O.

Each source validates its own values, so an error in the file is reported even if a variable overrides that setting.
"""

from __future__ import annotations

import difflib
import itertools
import json
import re
from collections.abc import Collection, Iterable, Mapping

import msgspec

from dsdbd.config import initial_objects
from dsdbd.config.line_numbers import KeyPath
from dsdbd.config.schema import setting as settings
from dsdbd.config.schema import table
from dsdbd.config.schema.removed import (
    RENAMED_SECTIONS,
    SECTIONS_WITHOUT_EFFECT,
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
"""Matches the keys whose values must never appear in messages, including keys meant for other programs."""

_ONLY_WITH_OWN_PREFIX = frozenset({"LOG_FORMAT", "OPTS", "DEFAULTS", "STATE_DIR", "CLUSTER_SECRET"})
OTHER_VARIABLES = (
    _ONLY_WITH_OWN_PREFIX | initial_objects.VARIABLES | {"CONFIG_PATH", "USERNAME", "PASSWORD", "PASSWORD_FILE", "URL"}
)
"""Environment variables that have the same prefix as settings but are not settings.

The daemon, the CLI or the Python client reads them.
"""
_SERVICE_VARIABLE = re.compile(
    r"\w+_(SERVICE_HOST=|SERVICE_PORT(_\w+)?=|PORT=(tcp|udp|sctp)://|PORT_\d+_(TCP|UDP|SCTP)(_ADDR|_PORT|_PROTO)?=)"
)
"""Matches ``NAME=value`` for the variables that Kubernetes defines for each Service, such as one named dsdb-admin."""


class GivenValue(msgspec.Struct, frozen=True):
    """A setting's validated value and its origin, such as a file name and line number."""

    value: Value
    origin: str
    rank: int
    line: int = 0


class Problem(msgspec.Struct, frozen=True):
    """A configuration error, which becomes one line of a ConfigError's message."""

    rank: int
    line: int
    text: str


class Source(msgspec.Struct):
    """The settings, errors and warnings from one configuration source: a file, the environment or the flags."""

    given: dict[KeyPath, GivenValue] = msgspec.field(default_factory=dict)
    entries: dict[str, int] = msgspec.field(default_factory=dict)
    """The number of entries in each array of tables, such as ``[[udp]]``, in this configuration source."""
    problems: list[Problem] = msgspec.field(default_factory=list)
    failed: set[KeyPath] = msgspec.field(default_factory=set)
    warnings: list[ConfigWarning] = msgspec.field(default_factory=list)

    def put(self, key_path: KeyPath, setting: Setting, raw: object, *, origin: str, line: int, rank: int) -> None:
        """Validate a setting's ``raw`` value and store the parsed value, or record the error."""
        try:
            value = settings.parse_value(setting, raw)
        except ValueError as error:
            self.failed.add(key_path)
            shown = shown_setting(key_name(key_path), key_path[2], raw)
            self.problems.append(Problem(rank, line, f"{origin}: {shown}: {error}"))
            return
        # An empty string normally means "unset". An empty directory is kept, so that it can be reported later.
        if value is not None or setting.kind is Kind.PATH:
            self.given[key_path] = GivenValue(value, origin, rank, line)

    def ignore(self, name: str, origin: str, reason: str) -> None:
        """Record a warning about a setting that has no effect."""
        self.warnings.append(no_effect(name, origin, reason))


def no_effect(name: str, origin: str, reason: str) -> ConfigWarning:
    """Return the warning about a setting that has no effect."""
    return ConfigWarning("setting has no effect", {"setting": name, "origin": origin, "reason": reason})


def key_name(key_path: KeyPath) -> str:
    """Return a setting's name for messages: ``[meta] dir``, ``[[udp]] entry 1 database`` or ``join``."""
    section, index, key = key_path
    number = "" if index is None else f" entry {index + 1}"
    return f"{SECTIONS[section].title}{number} {key}".strip()


def origin_name(key_path: KeyPath) -> str:
    """Return a setting's key in ``Config.origins``: ``meta.dir``, ``udp.0.database`` or ``join``."""
    section, index, key = key_path
    return ".".join(part for part in (section, "" if index is None else str(index), key) if part)


def shown_setting(name: str, key: str, raw: object) -> str:
    """Format a setting for a message, omitting a value that may be a secret: messages end up in logs and forums."""
    return name if SECRET_KEY.search(key) else f"{name} = {show(raw)}"


def show(raw: object) -> str:
    """Format a raw value for a message, truncated and with any URL password redacted."""
    text = visible(redact(json.dumps(raw, ensure_ascii=False, default=str)))
    return text if len(text) <= _MAX_SHOWN_CHARACTERS else text[: _MAX_SHOWN_CHARACTERS - 1] + "…"


def nearest(word: str, known: Iterable[str]) -> str:
    """Return the known word that is closest to a misspelt word, or an empty string if none is close."""
    folded = {name.lower().replace("_", "-"): name for name in known if name}
    close = difflib.get_close_matches(word.lower().replace("_", "-"), folded, 1, 0.6)
    return folded[close[0]] if close else ""


def read_environment(environ: Mapping[str, str], entries: Mapping[str, int]) -> Source:
    """Read the settings from the ``INFLUXDB_*`` and ``DSDB_*`` variables. ``DSDB_*`` takes precedence.

    An empty variable is treated as unset. ``entries`` is the number of entries in each array of tables; variables can
    change existing entries but cannot add any.
    """
    source = Source()
    known = _environment_names(entries)
    for rank, prefix in enumerate(table.ENVIRONMENT_PREFIXES, RANK_FILE + 1):
        # A variable for one array entry (DSDB_UDP_0_DATABASE) takes precedence over the variable for all entries.
        for name in sorted(environ, key=lambda name: (re.search(r"_\d+_", name) is not None, name)):
            upper, text = name.upper().replace("-", "_"), environ[name]
            suffix = upper.removeprefix(prefix)
            origin = f"environment variable {name}"
            if text and prefix != "DSDB_" and suffix != upper and suffix in _ONLY_WITH_OWN_PREFIX:
                source.ignore(name, origin, f"use DSDB_{suffix} instead")
            if suffix == upper or not text or suffix in OTHER_VARIABLES or (name != upper and suffix not in known):
                continue
            if _SERVICE_VARIABLE.match(f"{name}={text}"):
                continue
            if removed := _KEYS_WITHOUT_EFFECT.get(re.sub(r"_\d+_", "_", suffix, count=1)):
                source.ignore(removed[0], origin, removed[1])
            elif reason := _reason_without_effect(suffix):
                source.ignore(name, origin, reason)
            elif suffix not in known or name != upper:
                source.warnings.append(_unknown_variable(name, prefix, suffix, [*known, *sorted(OTHER_VARIABLES)]))
            elif suffix == "ADMIN_PORT" and environ.get(f"{prefix}ADMIN_BIND_ADDRESS"):
                source.ignore(name, origin, f"{prefix}ADMIN_BIND_ADDRESS takes precedence")
            else:
                for key_path, setting in known[suffix]:
                    source.failed.discard(key_path)
                    source.put(key_path, setting, text, origin=origin, line=0, rank=rank)
    return source


def _environment_names(entries: Mapping[str, int]) -> dict[str, list[tuple[KeyPath, Setting]]]:
    """Map each environment variable name, without its prefix, to the settings that it sets.

    A name without an index sets all entries of an array of tables, such as ``[[udp]]``.
    """
    names: dict[str, list[tuple[KeyPath, Setting]]] = {}
    for section in SECTIONS.values():
        indexes: Iterable[int | None] = range(entries.get(section.name, 0)) if section.is_array else (None,)
        titles = [section.name, *(old for old, new in RENAMED_SECTIONS.items() if new == section.name)]
        for index, title, (key, setting) in itertools.product(indexes, titles, section.settings.items()):
            for suffix in {table.environment_suffix(title, key, number) for number in (index, None)}:
                names.setdefault(suffix, []).append(((section.name, index, key), setting))
    names["ADMIN_PORT"] = names["ADMIN_BIND_ADDRESS"]
    names["CLUSTER_SECRET_FILE"] = names["META_CLUSTER_SECRET_FILE"]
    names["LOG_LEVEL"] = names["LOGGING_LEVEL"]
    return names


def _reason_without_effect(suffix: str) -> str:
    sections = (reason for name, reason in SECTIONS_WITHOUT_EFFECT.items() if suffix.startswith(f"{name.upper()}_"))
    return next(sections, "")


_KEYS_WITHOUT_EFFECT = {
    table.environment_suffix(title, key): (key_name((section, None, key)), reason)
    for section, reasons in WITHOUT_EFFECT.items()
    for title in (section, *(old for old, new in RENAMED_SECTIONS.items() if new == section))
    for key, reason in reasons.items()
}
"""Maps the environment variable suffix of each ignored setting to its name and the reason why it is ignored."""


def _unknown_variable(name: str, prefix: str, suffix: str, known: Collection[str]) -> ConfigWarning:
    # Users often omit the section from a variable's name, so also match on the key alone.
    close = (
        suffix
        if suffix in known
        else next((name for name in known if name.endswith(f"_{suffix}")), "") or nearest(suffix, known)
    )
    return ConfigWarning(
        "environment variable names no setting", {"variable": name, "nearest": f"{prefix}{close}" if close else ""}
    )


def read_flags(flags: Mapping[str, str]) -> Source:
    """Read the top-level settings that were given as flags. An empty flag is ignored."""
    source = Source()
    for key, text in flags.items():
        if text:
            setting = SECTIONS[TOP].settings[key]
            source.put((TOP, None, key), setting, text, origin=f"flag -{key}", line=0, rank=RANK_FLAGS)
    return source

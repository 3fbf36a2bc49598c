"""Reads the settings in a configuration file, and explains unknown keys and TOML syntax errors.

This module performs no I/O.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Mapping
from typing import Any

import tomli

from dsdbd.config.generated_file import is_generated
from dsdbd.config.line_numbers import KeyPath, locate_keys
from dsdbd.config.schema.removed import RELEASED_DEFAULTS, RENAMED_SECTIONS, SECTIONS_WITHOUT_EFFECT
from dsdbd.config.schema.table import SECTIONS, TOP, Section
from dsdbd.config.sources import RANK_FILE, SECRET_KEY, Problem, Source, key_name, nearest, shown_setting
from dsdbd.text.typed_toml import repair_toml

MAX_ARRAY_ENTRIES = 100
"""The maximum number of listeners per protocol. Each needs its own port, so a longer list must be an error."""


def read_toml(text: str, name: str) -> Source:
    """Parse the text of a configuration file. ``name`` is the file name to use in error messages."""
    source, text = Source(), repair_toml(text)
    document = parse_toml(text, name, source, RANK_FILE)
    if document is not None:
        read_settings(source, name, locate_keys(text), _without_released_defaults(document, text), RANK_FILE)
    return source


def _without_released_defaults(document: dict[str, Any], text: str) -> dict[str, Any]:
    """Remove obsolete settings from a generated configuration if they still have the default of an earlier version."""
    for (section, key), default in RELEASED_DEFAULTS.items() if is_generated(text) else ():
        content = document.get(section) if section else document
        for table in content if isinstance(content, list) else [content]:
            if key in SECTIONS[section].without_effect and isinstance(table, dict) and table.get(key) == default:
                del table[key]
    return document


def parse_toml(text: str, name: str, source: Source, rank: int) -> dict[str, Any] | None:
    """Parse a TOML configuration file. On a syntax error, record the error in ``source`` and return None."""
    try:
        return tomli.loads(text)
    except tomli.TOMLDecodeError as error:
        where = f"{name}:{error.lineno}"
        source.problems.append(Problem(rank, error.lineno, f"{where}: not valid TOML: {_syntax(error)}"))
    except (ValueError, RecursionError):
        source.problems.append(
            Problem(rank, 0, f"{name}: not valid TOML: a number is too long or lists are nested too deeply; correct it")
        )
    return None


def read_settings(
    source: Source, name: str, lines: Mapping[KeyPath, int], document: Mapping[str, object], rank: int
) -> None:
    """Add the settings of a parsed TOML file to ``source``. ``lines`` maps each key, as written, to its line number."""
    known: dict[KeyPath, int] = {}
    for (written, index, key), line in lines.items():
        section = _section_name(written)
        known.setdefault((section, index, _OLDER_KEYS.get((section, key.lower()), key.lower())), line)
    _FileReader(source, name, known, rank).read_document(document)


_OLDER_KEYS = {("admin", "port"): "bind-address"}
_FOLDED_SECTIONS = {name.replace("_", "-"): name for name in SECTIONS if name} | RENAMED_SECTIONS


def _section_name(written: str) -> str:
    """Return a section's canonical name, ignoring case and hyphenation and translating InfluxDB's names."""
    return _FOLDED_SECTIONS.get(written.lower().replace("_", "-"), written.lower())


def _syntax(error: tomli.TOMLDecodeError) -> str:
    """Return a readable message for a TOML syntax error, with the column and a suggested fix."""
    message = error.msg[:1].lower() + error.msg[1:]
    where = f"(column {error.colno})"
    if twice := re.match(r"cannot declare (\(.*\)) twice", message):
        section = ".".join(re.findall(r"'([^']*)'", twice[1]))
        return f"duplicate section [{section}] {where}; put all its keys under one header"
    if "overwrite" in message:
        return f"duplicate key {where}; remove one of the two lines"
    if message.startswith(r"illegal character '\n'"):
        return f"the quote is not closed {where}; close it on the same line"
    if message.startswith(("invalid value", "expected newline")):
        return f'{message} {where}; strings, paths, addresses and durations must be quoted: key = "value"'
    return f"{message} {where}; each line must be [section], key = value or # comment"


class _FileReader:
    """Collects the settings, errors and warnings of one parsed configuration file in a ``Source``."""

    def __init__(self, source: Source, name: str, lines: Mapping[KeyPath, int], rank: int) -> None:
        self._source = source
        self._name = name
        self._lines = lines
        self._rank = rank

    def read_document(self, document: Mapping[str, object]) -> None:
        tables: dict[str, list[Any]] = {}
        on_top: dict[str, object] = {}
        for written, content in document.items():
            name = _section_name(written)
            entries: list[Any] = content if isinstance(content, list) else [content]
            is_table = bool(entries) and all(isinstance(entry, dict) for entry in entries)
            if name in tables:
                self._problem((name, None, ""), f"duplicate section [{name}]; put all its keys under one header")
            elif is_table or (name and name in SECTIONS):
                tables[name] = entries if is_table or content == [] else [None]
            else:
                on_top[written] = content
        self._read_keys(SECTIONS[TOP], None, on_top)
        for name, entries in tables.items():
            if name in SECTIONS_WITHOUT_EFFECT:
                for key in itertools.chain.from_iterable(entries):
                    self._ignore((name, None, key.lower()), f"[{name}] {key}", SECTIONS_WITHOUT_EFFECT[name])
            elif name and name in SECTIONS:
                self._read_section(SECTIONS[name], entries)
            else:
                self._unknown_section(name, is_array=isinstance(document.get(name), list))

    def _read_section(self, section: Section, entries: list[Any]) -> None:
        """Read one section of a configuration file, whether its header is written ``[name]`` or ``[[name]]``."""
        key_path: KeyPath = (section.name, 0 if section.is_array else None, "")
        if section.is_array and None in entries:
            self._problem(key_path, f"{section.name}: not a list of tables; put {section.title} above its keys")
        elif not section.is_array and (None in entries or len(entries) != 1):
            self._problem(key_path, f"{section.name}: not a table; put {section.title} once, above its keys")
        elif len(entries) > MAX_ARRAY_ENTRIES:
            self._problem(key_path, f"{section.title}: more than {MAX_ARRAY_ENTRIES} entries; remove some")
        else:
            if section.is_array:
                self._source.entries[section.name] = len(entries)
            for index, entry in enumerate(entries):
                self._read_keys(section, index if section.is_array else None, entry)

    def _read_keys(self, section: Section, index: int | None, table: Mapping[str, object]) -> None:
        older: dict[str, object] = {}
        given: dict[str, object] = {}
        for written, raw in table.items():
            key = written.lower()
            if (section.name, key) in _OLDER_KEYS:
                older[_OLDER_KEYS[section.name, key]] = raw
            elif key in given:
                self._problem((section.name, index, key), f"{written}: duplicate key; remove one of the two lines")
            else:
                given[key] = raw
        for key in older.keys() & given.keys():
            self._ignore((section.name, index, key), f"{section.title} port", f"{key} takes precedence")
        for key, raw in (older | given).items():
            self._read_key((section.name, index, key), section, raw)

    def _read_key(self, key_path: KeyPath, section: Section, raw: object) -> None:
        key = key_path[2]
        if key in section.without_effect:
            self._ignore(key_path, key_name(key_path), section.without_effect[key])
        elif key in section.settings:
            line = self._line(key_path)
            setting = section.settings[key]
            self._source.put(key_path, setting, raw, origin=self._origin(line), line=line, rank=self._rank)
        else:
            self._problem(key_path, _unknown_key(section, key_path, raw))

    def _ignore(self, key_path: KeyPath, name: str, reason: str) -> None:
        self._source.ignore(name, self._origin(self._line(key_path)), reason)

    def _unknown_section(self, name: str, *, is_array: bool) -> None:
        close = nearest(name, SECTIONS)
        meant = f"did you mean {SECTIONS[close].title}?" if close else "run 'dsdbd config' to see every section"
        title = f"[[{name}]]" if is_array else f"[{name}]"
        self._problem((name.lower(), 0 if is_array else None, ""), f"unknown section {title}; {meant}")

    def _line(self, key_path: KeyPath) -> int:
        section, index, key = key_path
        # A header may have single or double brackets.
        other = 0 if index is None else None
        places = [(section, number, word) for word in (key, "") for number in (index, other)]
        candidates: list[KeyPath] = [(f"{section}.{key}", None, ""), *places, (TOP, None, section)]
        return next((self._lines[candidate] for candidate in candidates if candidate in self._lines), 0)

    def _origin(self, line: int) -> str:
        return f"{self._name}:{line}" if line else self._name

    def _problem(self, key_path: KeyPath, text: str) -> None:
        line = self._line(key_path)
        self._source.problems.append(Problem(self._rank, line, f"{self._origin(line)}: {text}"))


def _unknown_key(section: Section, key_path: KeyPath, raw: object) -> str:
    key = key_path[2]
    where = section.title or "top level"
    known = [*section.known, "port"] if section.name == "admin" else section.known
    close = nearest(key, known) or nearest(key, (name for other in SECTIONS.values() for name in other.known))
    # The string value of an unknown key may be a secret.
    hidden = SECRET_KEY.search(close) or (not close and isinstance(raw, str))
    shown = f"{where} {key}" if hidden else shown_setting(f"{where} {key}", key, raw)
    return f"{shown}: unknown key; {_suggest_key(section, key, known)}"


def _suggest_key(section: Section, key: str, known: Iterable[str]) -> str:
    """Suggest a fix for an unknown key: a different spelling or a different section."""
    if section.name == "hinted-handoff" and key == "retry-max":
        return "did you mean retry-max-interval?"
    if key in SECTIONS[TOP].known:
        return "move it to the top of the file, before the first section"
    homes = [other.title for other in SECTIONS.values() if other.name and key in other.known and key != "enabled"]
    if homes:
        return f"it belongs in {' or '.join(homes[:3])}"
    close = nearest(key, known)
    return f"did you mean {close}?" if close else "run 'dsdbd config' to see every key"

"""Loads the configuration: merges defaults, files, environment and flags, and reports all errors together."""

from __future__ import annotations

import itertools
import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from dsdbd.config import rules
from dsdbd.config.cluster_file.local_host import local_settings
from dsdbd.config.cluster_file.precedence import drop_defaults
from dsdbd.config.cluster_file.reader import MachinesFile, read_machines
from dsdbd.config.ineffective import ineffective_settings
from dsdbd.config.line_numbers import KeyPath
from dsdbd.config.schema import setting as settings
from dsdbd.config.schema.sections import SECRET_VARIABLE, Config, ConfigWarning
from dsdbd.config.schema.setting import Kind, Setting, Value
from dsdbd.config.schema.table import SECTIONS, TOP, Section
from dsdbd.config.sources import (
    RANK_FILE,
    GivenValue,
    Problem,
    Source,
    key_name,
    no_effect,
    origin_name,
    read_environment,
    read_flags,
)
from dsdbd.config.toml_file import read_toml
from dsdbd.errors import ConfigError
from dsdbd.system.installation.config_discovery import ACCOUNT, STATE_DIR_VARIABLE, config_path
from dsdbd.system.installation.service_settings import FILE_VARIABLE
from dsdbd.text.redaction import redact
from dsdbd.text.typed_text import COMMENT_LINES, TextError, decode_text, unquoted

MAX_FILE_BYTES = 1 << 20
"""The maximum size of a configuration file. Real configurations are only a few kilobytes."""
PACKAGED_BASE = "/var/lib/dsdb"

_NO_CLUSTER_FILE = "copy the cluster file from another host, or create it with a [machines.NAME] section for each host"
_PLACEHOLDER = re.compile(r"^~[^/]*|\$(?:\{(\w+)\}|(\w+))?")
_DIRECTORIES: tuple[KeyPath, ...] = (
    ("meta", None, "dir"),
    ("data", None, "dir"),
    ("data", None, "wal-dir"),
    ("hinted-handoff", None, "dir"),
)
_BIND_ADDRESSES: tuple[KeyPath, KeyPath] = (("meta", None, "bind-address"), (TOP, None, "bind-address"))


class Flags(msgspec.Struct, frozen=True):
    """The settings given on the command line. An empty string means that the flag was not given."""

    join: str = ""
    hostname: str = ""
    invitation: str = ""
    cluster: str = ""
    """The path of the cluster file. If it is set, ``hostname`` selects this host's entry in that file."""

    @property
    def settings(self) -> dict[str, str]:
        """The flags that override the top-level settings of the same name."""
        return {"join": self.join, "hostname": self.hostname, "invitation": self.invitation}

    def completed(self, others: Mapping[str, str]) -> Flags:
        """Return a copy of these flags in which unset flags are filled in from ``others``."""
        return Flags(**{name: getattr(self, name) or others.get(name, "") for name in self.__struct_fields__})


def load_config(
    path: Path | None, environ: Mapping[str, str], overrides: Flags | None = None, *, base: str | None = None
) -> Config:
    """Load the configuration from the file at ``path``, from ``environ`` and from ``overrides``.

    If ``path`` is None, the path is taken from the environment. ``base`` is the parent of the default directories;
    passing it also selects the packages' other defaults. Without it, the directories are under ``DSDB_STATE_DIR`` or
    ``~/.dsdb``.

    Raises ConfigError, whose message has one line per problem.
    """
    overrides = overrides or Flags()
    path = config_path(path, environ)
    text = "" if path is None else _read_text(path)
    file = read_toml(text, str(path))
    cluster = Path(overrides.cluster) if overrides.cluster else None
    machines = read_machines(_read_text(cluster, _NO_CLUSTER_FILE), str(cluster)) if cluster is not None else None
    further = {} if machines is None else machines.source.entries
    entries = {
        name: max(file.entries.get(name, 1), further.get(name, 0))
        for name, section in SECTIONS.items()
        if section.is_array
    }
    sources = [file, read_environment(environ, entries), read_flags(overrides.settings)]
    shared = None
    if machines is not None and cluster is not None:
        source, shared = local_settings(machines, cluster, sources)
        drop_defaults(file, text, source)
        sources.insert(0, source)
    return replace(_Builder(sources, environ, base).build(entries), source=path, cluster_file=shared)


def cluster_file_digest(path: Path) -> str:
    """Reread the cluster file and return its ``ClusterFile.digest``. Raises ConfigError on failure."""
    return _read_cluster_file(path).digest


def cluster_file_secret(path: Path) -> str:
    """Reread the cluster file and return its ``ClusterFile.secret``. Raises ConfigError on failure."""
    return _read_cluster_file(path).secret


def _read_cluster_file(path: Path) -> MachinesFile:
    machines = read_machines(_read_text(path, _NO_CLUSTER_FILE), str(path))
    if machines.source.problems:
        raise ConfigError("\n".join(problem.text for problem in machines.source.problems))
    return machines


def _read_text(path: Path, advice: str = "") -> str:
    """Return the contents of a file. Raises ConfigError, which includes ``advice`` if the file does not exist."""
    try:
        with path.open("rb") as file:
            content = file.read(MAX_FILE_BYTES + 1)
        if len(content) > MAX_FILE_BYTES:
            raise ConfigError(
                f"{path}: exceeds the maximum configuration size of {MAX_FILE_BYTES} bytes; specify another file"
            )
        return decode_text(content, comments=COMMENT_LINES)
    except FileNotFoundError:
        advice = advice or f"create one with 'dsdbd config > {path}', or start without -config"
        raise ConfigError(f"{path}: no such file; {advice}") from None
    except IsADirectoryError:
        raise ConfigError(f"{path}: is a directory; specify the configuration file inside it") from None
    except PermissionError:
        raise ConfigError(f"{path}: not readable by this user; {_access_advice(path)}") from None
    except TextError as error:
        raise ConfigError(f"{path}:{error.line}: {error.cause}") from None
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise ConfigError(f"{path}: cannot be read: {reason}; specify another file") from None


def _access_advice(path: Path) -> str:
    if os.environ.get(FILE_VARIABLE):
        return f"allow the service to read it: sudo chgrp {ACCOUNT} {path} && sudo chmod 0640 {path}"
    return "run the command with sudo"


class _Builder:
    """Builds a ``Config`` by merging files, environment and flags, filling in defaults and checking the result."""

    def __init__(self, sources: Sequence[Source], environ: Mapping[str, str], base: str | None) -> None:
        self._given: dict[KeyPath, GivenValue] = {}
        for source in sources:
            self._given |= source.given
        self._problems = list(itertools.chain.from_iterable(source.problems for source in sources))
        self._warnings = list(itertools.chain.from_iterable(source.warnings for source in sources))
        self._failed = set().union(*(source.failed for source in sources))
        self._environ = environ
        self._packaged = base is not None
        self._base = base if base is not None else self._state_dir()
        self._without_base: list[str] = []

    def _state_dir(self) -> str:
        """Return the parent of the default directories, or "" if the environment does not determine one."""
        directory, home = unquoted(self._environ.get(STATE_DIR_VARIABLE, "")), self._environ.get("HOME")
        if not directory:
            return f"{home}/.dsdb" if home else ""
        origin = f"environment variable {STATE_DIR_VARIABLE}"
        if found := _PLACEHOLDER.search(directory):
            self._problems.append(
                Problem(RANK_FILE, 0, f'{origin}: "{found[0]}" is not expanded; use an absolute path')
            )
        for key_path in _DIRECTORIES:
            given = self._given.get(key_path)
            # In a container, such a directory is usually outside the volume.
            if given and given.rank <= RANK_FILE and not Path(str(given.value)).is_relative_to(directory):
                reason = f"{key_name(key_path)} is set to {given.value} in {given.origin}, which takes precedence"
                self._warnings.append(no_effect(STATE_DIR_VARIABLE, origin, reason))
        return directory

    def build(self, entries: Mapping[str, int]) -> Config:
        self._share_bind_address()
        sections: dict[str, Any] = {}
        for section in SECTIONS.values():
            if section.is_array:
                count = range(entries[section.name])
                sections[section.attribute] = tuple(section.cls(**self._values(section, index)) for index in count)
            elif section.name:
                sections[section.attribute] = section.cls(**self._values(section, None))
        config = Config(
            **self._values(SECTIONS[TOP], None),
            **sections,
            cluster_secret=self._environ.get(SECRET_VARIABLE, ""),
            origins={origin_name(key_path): given.origin for key_path, given in self._given.items()},
        )
        if self._without_base:
            text = (
                f"failed to determine current user for storage of {', '.join(self._without_base)}: HOME is not set; "
                f"set HOME or {STATE_DIR_VARIABLE}, or set these directories in a file given with -config"
            )
            self._problems.append(Problem(RANK_FILE, 0, text))
        self._apply_rules(config)
        if self._problems:
            ordered = sorted(self._problems, key=lambda problem: (problem.rank, problem.line))
            raise ConfigError("\n".join(dict.fromkeys(problem.text for problem in ordered)))
        return replace(config, warnings=(*self._warnings, *ineffective_settings(config, self._given)))

    def _share_bind_address(self) -> None:
        """Resolve the top-level and [meta] bind-address, which are the same setting, to one value.

        The source with higher precedence wins. Within one source the non-default value wins, because a generated
        configuration contains both lines and users edit only one of them. If both differ from the default, the [meta]
        value wins.
        """
        meta, top = (self._given.get(key_path) for key_path in _BIND_ADDRESSES)
        if meta is None or top is None:
            winner = meta or top
        elif meta.rank != top.rank:
            winner = max(meta, top, key=lambda given: given.rank)
        else:
            default = SECTIONS[TOP].settings["bind-address"].default
            winner = top if meta.value == default else meta
            if meta.value != top.value and top.value != default and winner is meta:
                self._warnings.append(
                    ConfigWarning(
                        "[meta] bind-address overrides the top level bind-address",
                        {"used": f"{meta.value} ({meta.origin})", "ignored": f"{top.value} ({top.origin})"},
                    )
                )
        if winner is not None:
            for key_path in _BIND_ADDRESSES:
                self._given[key_path] = winner

    def _values(self, section: Section, index: int | None) -> dict[str, Any]:
        values: dict[str, Any] = {
            setting.attribute: self._value((section.name, index, key), setting)
            for key, setting in section.settings.items()
        }
        # A disabled service needs no directory. An enabled service must not silently fall back to the default.
        needs_directories = section.name == "meta" or bool(values.get("enabled"))
        for key, setting in section.settings.items():
            if setting.kind is Kind.PATH and not setting.optional and values[setting.attribute] is None:
                key_path = (section.name, index, key)
                if needs_directories:
                    self._directory_missing(key_path)
                values[setting.attribute] = self._default(key_path, setting)
        return values

    def _value(self, key_path: KeyPath, setting: Setting) -> Value:
        given = self._given.get(key_path)
        if given is None:
            return self._default(key_path, setting)
        return self._expand_path(key_path, given.value) if isinstance(given.value, Path) else given.value

    def _expand_path(self, key_path: KeyPath, path: Path) -> Path:
        """Return ``path`` with "~" and environment variables expanded."""
        text = str(path)
        for found in _PLACEHOLDER.finditer(text):
            name = found[1] or found[2] or ("HOME" if found[0] == "~" else "")
            if not self._environ.get(name):
                cause = (
                    f'{name} is not set, so "{found[0]}" cannot be expanded'
                    if name
                    else f'"{found[0]}" cannot be expanded'
                )
                self._report(key_path, f"{cause}; use an absolute path")
                return path
        return Path(_PLACEHOLDER.sub(lambda found: self._environ[found[1] or found[2] or "HOME"], text))

    def _default(self, key_path: KeyPath, setting: Setting) -> Value:
        raw = setting.packaged if self._packaged and setting.packaged else setting.default
        if isinstance(raw, str) and "{base}" in raw:
            if not self._base:
                self._without_base.append(key_name(key_path))
            raw = raw.format(base=self._base)
        return settings.parse_value(setting, raw)

    def _directory_missing(self, key_path: KeyPath) -> None:
        section, _, key = key_path
        influx_section = {"meta": "Meta", "data": "Data", "hinted-handoff": "HintedHandoff"}[section]
        influx_key = {"dir": "Dir", "wal-dir": "WALDir"}[key]
        self._report(key_path, f"{influx_section}.{influx_key} must be specified; set it to the path of a directory")

    def _apply_rules(self, config: Config) -> None:
        for broken in rules.broken_rules(config):
            # An invalid value was replaced with its default, so skip the rules that would check that default.
            if not self._failed.intersection(broken.key_paths) and not self._without_base:
                given = [key_path for key_path in broken.key_paths if key_path in self._given]
                self._report(given[0] if given else broken.key_paths[0], broken.sentence, shown=broken.key_paths[0])

    def _written(self, key_path: KeyPath) -> str:
        setting = SECTIONS[key_path[0]].settings[key_path[2]]
        given = self._given.get(key_path)
        if given is not None:
            return settings.value_to_toml(setting, given.value)
        return f"{settings.value_to_toml(setting, self._default(key_path, setting))} (default)"

    def _report(self, key_path: KeyPath, sentence: str, *, shown: KeyPath | None = None) -> None:
        given = self._given.get(key_path)
        shown = shown or key_path
        origin = given.origin if given else "built-in default"
        _, _, line = origin.rpartition(":")
        named = redact(f"{key_name(shown)} = {self._written(shown)}")
        rank = given.rank if given else RANK_FILE
        self._problems.append(Problem(rank, int(line) if line.isdigit() else 0, f"{origin}: {named}: {sentence}"))

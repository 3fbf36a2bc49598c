"""Reads a cluster file: its hosts, its secret, and the settings for all hosts. This module performs no I/O."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator, Mapping
from typing import Any

import msgspec

from dsdbd.config.advertised_host import bound_host
from dsdbd.config.cluster_file.document import Document, read_document
from dsdbd.config.cluster_file.machine import PROCESSES, ZONE, Machine, read_machine, settings_of
from dsdbd.config.line_numbers import KeyPath
from dsdbd.config.schema.setting import parse_value, string
from dsdbd.config.schema.table import SECTIONS, TOP
from dsdbd.config.sources import RANK_CLUSTER_FILE, GivenValue, Problem, Source, origin_name
from dsdbd.config.toml_file import read_settings

_MACHINES = ("machines", "machine")
_SETTINGS = "settings"
_HOSTNAME: KeyPath = (TOP, None, "hostname")
_SECRET, _SECRET_FILE = string("secret", "", "The secret all nodes share."), "secret-file"
_SECRET_IN_FILE: KeyPath = ("meta", None, "cluster-secret-file")


class MachinesFile(msgspec.Struct):
    """A parsed cluster file. ``source`` holds the settings for all hosts and any errors in the file."""

    name: str
    source: Source
    machines: list[Machine] = msgspec.field(default_factory=list)
    secret: str = ""

    @property
    def digest(self) -> str:
        """A hash of the file's hosts and settings, which ignores comments, whitespace, order and the secret."""
        given = {origin_name(key): str(one.value) for key, one in self.source.given.items()}
        machines = sorted(map(str, self.machines))
        return hashlib.sha256(json.dumps([machines, given], sort_keys=True).encode()).hexdigest()[:16]

    def source_of(self, machine: Machine) -> Source:
        """Return all settings that the cluster file defines for one host.

        The settings shared by all hosts override the settings from the host's entry, except its zone and processes.
        """
        others = [other for other in self.machines if other is not machine]
        origin = f"{self.name}, machine {machine.name}"
        follows = {key: GivenValue(value, origin, RANK_CLUSTER_FILE) for key, value in settings_of(machine, others)}
        own = {key: value for key, value in follows.items() if key in (ZONE, PROCESSES)}
        return msgspec.structs.replace(self.source, given=follows | self.source.given | own)


def read_machines(text: str, name: str) -> MachinesFile:
    """Parse the text of a cluster file. ``name`` is the file name to use in error messages."""
    found = MachinesFile(name, Source())
    document = read_document(text, name, found.source)
    if document is not None:
        _Reader(found, document).read()
    return found


class _Reader:
    def __init__(self, found: MachinesFile, document: Document) -> None:
        self._found = found
        self._lines = {
            (section.lower(), index, key.lower()): line for (section, index, key), line in document.lines.items()
        }
        self._content = dict(document.content)
        self._is_json = document.is_json

    def read(self) -> None:
        """Read the cluster file's hosts, secret and settings, and record any errors."""
        content, source = self._content, self._found.source
        tables = [(word, content.pop(word)) for word in _MACHINES if word in content]
        if not tables and self._is_json:
            # The cluster.json of Trueno, which is accepted for compatibility, lists the hosts at the top level.
            tables = [("", {key: content.pop(key) for key in _other_tables(content)})]
        for word, table in tables:
            if isinstance(table, dict):
                self._read_machines(word, table)
            else:
                self._problem(
                    (TOP, None, word), f"{word}: not a table; put [machines.NAME] above the keys of each host"
                )
        self._read_secret()
        further = content.pop(_SETTINGS, {})
        if not isinstance(further, dict):
            self._problem((TOP, None, _SETTINGS), "settings: not a table; put [settings.SECTION] above its keys")
            further = {}
        lines = {
            (section.removeprefix(f"{_SETTINGS}."), index, key): line
            for (section, index, key), line in self._lines.items()
        }
        read_settings(source, self._found.name, lines, content, RANK_CLUSTER_FILE)
        read_settings(source, self._found.name, lines, further, RANK_CLUSTER_FILE)
        if _HOSTNAME in source.given:
            self._problem(
                _HOSTNAME, "hostname: cannot be shared by all hosts; set address under [machines.NAME] instead"
            )
        for key_path, given in source.given.items():
            if key_path[2].endswith("advertise-address") and given.value and bound_host(str(given.value)):
                self._problem(
                    key_path, f"{key_path[2]}: cannot be shared by all hosts; set it in each host's dsdb.conf"
                )
        if not source.problems:
            self._check_machines()

    def _read_machines(self, word: str, table: Mapping[str, Any]) -> None:
        for name, keys in _machine_tables(table):
            section = f"{word}.{name}".strip(".").lower()
            machine, problems = read_machine(name, keys)
            if machine is not None:
                self._found.machines.append(machine)
            for key, message in problems:
                self._problem((section, None, key.lower()), f"[machines.{name}] {message}")

    def _read_secret(self) -> None:
        secret, path = (self._content.pop(key, "") for key in (_SECRET.key, _SECRET_FILE))
        if secret and path:
            self._problem((TOP, None, _SECRET.key), "secret and secret-file are both set; remove one of them")
        try:
            self._found.secret = str(parse_value(_SECRET, secret)).strip()
        except ValueError as error:
            self._problem((TOP, None, _SECRET.key), f"secret: {error}")
        if path:
            setting, line = SECTIONS["meta"].settings["cluster-secret-file"], self._line((TOP, None, _SECRET_FILE))
            origin = f"{self._found.name}:{line}"
            self._found.source.put(_SECRET_IN_FILE, setting, path, origin=origin, line=line, rank=RANK_CLUSTER_FILE)

    def _check_machines(self) -> None:
        machines = self._found.machines
        founders = [machine.name for machine in machines if machine.founds]
        if not machines:
            self._problem(
                (TOP, None, ""),
                "no hosts are listed; add a [machines.NAME] section for each host, where NAME is its host name",
            )
        elif not any(machine.votes for machine in machines):
            self._problem((TOP, None, ""), 'no host has the meta role; set roles = ["meta", "data"] on three hosts')
        if len(founders) > 1:
            self._problem(
                self._key_of(founders[1], "master"),
                f"{' and '.join(founders)} both have master set, but only one host can bootstrap the cluster; set "
                "master on one host only",
            )
        taken: dict[str, str] = {}
        for machine in machines:
            for port in (machine.port, machine.meta_port):
                address = f"{machine.address.lower()}:{port}"
                if taken.setdefault(address, machine.name) != machine.name:
                    self._problem(
                        self._key_of(machine.name, "address"),
                        f"{taken[address]} and {machine.name} have the same address {address}; give each host its "
                        "own address",
                    )
                    break

    def _key_of(self, machine: str, key: str) -> KeyPath:
        name = machine.lower()
        return next(
            (
                (section, None, word)
                for word in (key, "")
                for section in (f"machines.{name}", f"machine.{name}", name)
                if (section, None, word) in self._lines
            ),
            (TOP, None, ""),
        )

    def _line(self, key_path: KeyPath) -> int:
        section, index, _ = key_path
        places = (key_path, (section, index, ""), (key_path[2], 0, ""))
        return next((self._lines[place] for place in places if place in self._lines), 0)

    def _problem(self, key_path: KeyPath, message: str) -> None:
        line, name = self._line(key_path), self._found.name
        where = f"{name}:{line}" if line else name
        self._found.source.problems.append(Problem(RANK_CLUSTER_FILE, line, f"{where}: {message}"))


def _other_tables(content: Mapping[str, Any]) -> list[str]:
    return [key for key, value in content.items() if isinstance(value, dict) and key not in (*SECTIONS, _SETTINGS)]


def _machine_tables(table: Mapping[str, Any], prefix: str = "") -> Iterator[tuple[str, Mapping[str, Any]]]:
    """Yield each host's name and table, rejoining the names that TOML has split at the dots."""
    for part, content in table.items():
        name = prefix + part
        if not isinstance(content, dict):
            continue
        keys = {key: value for key, value in content.items() if not isinstance(value, dict)}
        if keys or not content:
            yield name, keys
        yield from _machine_tables(content, f"{name}.")

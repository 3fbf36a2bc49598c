"""A host entry in a cluster file, and the settings that are derived from it. This module performs no I/O."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Mapping, Sequence

import msgspec

from dsdbd.config.line_numbers import KeyPath
from dsdbd.config.schema import setting as settings
from dsdbd.config.schema.setting import Setting, Value
from dsdbd.config.schema.table import SECTIONS, TOP
from dsdbd.config.sources import nearest, shown_setting
from dsdbd.config.values import check_host, join_address

META, DATA = "meta", "data"
ZONE: KeyPath = ("cluster", None, "zone")
PROCESSES: KeyPath = (TOP, None, "processes")
_OTHER_ROLES = ("master", "backend", "index", "compute")
"""The role keys in the cluster.json of Trueno, a separate system whose file DSDB accepts as a cluster file."""
KEYS: Mapping[str, Setting] = {
    one.key: one
    for one in (
        settings.host("address", "", "Host name or IP address at which peers reach the host."),
        settings.integer("port", 8088, "Port for clients and other nodes.", least=1, most=65535),
        settings.integer("meta-port", 8091, "Port where nodes join and follow the metadata.", least=1, most=65535),
        settings.strings("roles", "Roles in addition to serving queries: meta, data."),
        SECTIONS["cluster"].settings["zone"],
        SECTIONS[TOP].settings["processes"],
        *(settings.boolean(role, False, "A role.") for role in _OTHER_ROLES),
    )
}


_ROLES = 'use "meta" to vote on the metadata, "data" to store points, both, or [] for a query-only node'


class Machine(msgspec.Struct, frozen=True, repr_omit_defaults=True):
    """A host in the cluster file, with its address, ports, roles and zone."""

    name: str
    address: str
    port: int
    meta_port: int
    votes: bool
    stores: bool
    founds: bool
    """True if only this host may bootstrap the cluster."""
    zone: str
    processes: Value = None
    """Omitted from the representation if unset, so that the file's digest matches that of earlier releases."""

    @property
    def meta_address(self) -> str:
        """The address that accepts join requests from other nodes."""
        return join_address(self.address, self.meta_port)


def read_machine(name: str, table: Mapping[str, object]) -> tuple[Machine | None, list[tuple[str, str]]]:
    """Parse one host's entry in a cluster file.

    Returns the host, or None if the entry is invalid, and a list of (key, error) pairs.
    """
    values: dict[str, Value] = {}
    problems = []
    for written, raw in table.items():
        key = written.lower().replace("_", "-")
        if key not in KEYS:
            close = nearest(key, KEYS)
            meant = f"did you mean {close}?" if close else f"valid keys are {', '.join(list(KEYS)[:6])}"
            problems.append((written, f"{written}: unknown key; {meant}"))
            continue
        try:
            values[key] = settings.parse_value(KEYS[key], raw)
        except ValueError as error:
            problems.append((written, f"{shown_setting(written, key, raw)}: {error}"))
    roles = _roles(values)
    if unknown := [role for role in roles if role not in (META, DATA)]:
        problems.append(
            (
                "roles",
                f'unknown role "{unknown[0]}"; {_ROLES}',
            )
        )
    try:
        address = str(values.get("address") or check_host(name))
    except ValueError as error:
        problems.append(("", f"{error}; or keep this name and set address in its section"))
    if problems:
        return None, problems
    machine = Machine(
        name,
        address,
        port=_port(values, "port"),
        meta_port=_port(values, "meta-port"),
        votes=META in roles or bool(values.get("master")),
        stores=DATA in roles,
        founds=bool(values.get("master")),
        zone=str(values.get("zone") or ""),
        processes=values.get("processes"),
    )
    return machine, []


def _port(values: Mapping[str, Value], key: str) -> int:
    port = values.get(key)
    return port if isinstance(port, int) else int(str(KEYS[key].default))


def _roles(values: Mapping[str, Value]) -> Sequence[str]:
    given = values.get("roles")
    if isinstance(given, tuple):
        return [role for text in given for role in re.split(r"[,;\s]+", text.lower()) if role]
    if not any(role in values for role in _OTHER_ROLES):
        return META, DATA
    stores = values.get("backend") or values.get("index")
    return ([META] if stores or values.get("master") else []) + ([DATA] if stores else [])


def settings_of(machine: Machine, others: Sequence[Machine]) -> Iterator[tuple[KeyPath, Value]]:
    """Yield the node settings for ``machine``. ``others`` are the other hosts in the cluster file.

    Unless its address is loopback, the node listens on all interfaces, because its public name may resolve differently
    on the host itself.
    """
    host = machine.address if _is_loopback(machine.address) else ""
    clients = join_address(host, machine.port)
    yield (TOP, None, "hostname"), machine.address
    # Only voters can show whether a cluster already exists, so non-voters are omitted from the join list.
    yield (TOP, None, "join"), tuple(other.meta_address for other in others if other.votes)
    yield (TOP, None, "bind-address"), clients
    yield ("meta", None, "bind-address"), clients
    yield ("meta", None, "http-bind-address"), join_address(host, machine.meta_port)
    yield ("http", None, "bind-address"), clients
    yield ("meta", None, "enabled"), machine.votes
    yield ("data", None, "enabled"), machine.stores
    if machine.zone:
        yield ZONE, machine.zone
    if machine.processes is not None:
        yield PROCESSES, machine.processes


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"

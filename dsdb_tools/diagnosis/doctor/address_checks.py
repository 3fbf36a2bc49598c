"""Checks a node's addresses: whether they resolve, whether peers can use them, and which process holds each port."""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING, NamedTuple

from dsdb_cli.server.local_node import is_local
from dsdb_tools.diagnosis.doctor.findings import Finding, Urgency, judged
from dsdb_tools.diagnosis.processes import account_of
from dsdbd.cluster.membership.advertised_addresses import advertise, misleading_names
from dsdbd.cluster.rpc.secret import is_loopback
from dsdbd.config import split_address
from dsdbd.config.optional_listeners import OPTIONAL_ADDRESS_SETTINGS, optional_addresses
from dsdbd.config.schema.table import SECTIONS

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Sequence

    from dsdb_tools.diagnosis.processes import ListeningSocket, Process
    from dsdbd.config import Config

WILDCARDS = frozenset({"", "0.0.0.0", "::"})  # noqa: S104 - compared, not bound
_OVER_UDP = frozenset({"collectd", "udp"})


class BindAddress(NamedTuple):
    """An address that the node listens on, and the setting that defines it."""

    setting: str
    address: str
    is_udp: bool


def bind_addresses(config: Config) -> list[BindAddress]:
    """Return the distinct listen addresses of all enabled services."""
    found: dict[tuple[str, bool], BindAddress] = {}
    for section in SECTIONS.values():
        for _, entry in section.entries(config):
            if not getattr(entry, "enabled", True):
                continue
            is_udp = section.name in _OVER_UDP or getattr(entry, "protocol", "") == "udp"
            for key, setting in section.settings.items():
                address = getattr(entry, setting.attribute)
                name = f"{section.title} {key}".strip()
                if setting.key.endswith("bind-address") and name not in OPTIONAL_ADDRESS_SETTINGS:
                    found.setdefault((address, is_udp), BindAddress(name, address, is_udp))
    for one in optional_addresses(config):
        found.setdefault((one.address, False), BindAddress(one.setting, one.address, False))
    return list(found.values())


def name_findings(config: Config, peers: Iterable[str]) -> Iterator[Finding]:
    """Check whether other hosts can use this node's advertised name, and yield the result."""
    addresses, notes = advertise(config, socket.gethostname())
    problems = [*notes, *misleading_names(config)]
    host = split_address(addresses.tcp)[0]
    if not problems and is_loopback(host):
        problems.append(
            f"{host} is a loopback address: set [meta] bind-address to an address that other hosts can reach"
        )
    has_others = any(not is_loopback(split_address(peer)[0]) for peer in peers)
    yield judged(
        "name of this node",
        addresses.tcp,
        "reachable from other hosts" if has_others else "any (no nodes on other hosts)",
        "; ".join(problems),
        urgency=Urgency.WARN if problems and has_others else None,
    )


def port_findings(
    wanted: Sequence[BindAddress],
    sockets: Collection[ListeningSocket],
    processes: Collection[Process],
    node: Process | None,
    *,
    answers: bool,
) -> Iterator[Finding]:
    """Check each port, and yield a result that identifies the process using it.

    ``node`` is the node's process, if it is visible. ``answers`` is True if a node responds at the API address.
    """
    for one in wanted:
        subject, needed = f"port {split_address(one.address)[1]}", "free, or used by this node"
        hosts = _hosts(one.address)
        if not hosts:
            advice = f"correct {one.setting} = {one.address}, or add the name to /etc/hosts or DNS"
            yield Finding(Urgency.FAIL, subject, "the name does not resolve", needed, advice)
            continue
        if hosts.isdisjoint(WILDCARDS) and not is_local(split_address(one.address)[0]):
            advice = f"set {one.setting} (currently {one.address}) to an address of this host; `ip address` lists them"
            yield Finding(Urgency.FAIL, subject, "not an address of this host", needed, advice)
            continue
        taken = [found for found in sockets if _is_same(one, hosts, found)]
        inodes = {found.inode for found in taken}
        holder = next((process for process in processes if process.sockets & inodes), None)
        change = f"stop that process, or change {one.setting} = {one.address}"
        urgency = Urgency.WARN if one.setting in OPTIONAL_ADDRESS_SETTINGS else Urgency.FAIL
        if not taken:
            measured = "free" if node is None else "free, although the node is running"
            advice = f"{one.setting} = {one.address} has no effect yet: restart the node"
            yield judged(subject, measured, needed, advice, urgency=Urgency.WARN if node is not None else None)
        elif holder is not None:
            is_ours = node is not None and not inodes.isdisjoint(node.sockets)
            measured = f"{'this node' if is_ours else holder.name}, process {holder.pid}"
            yield judged(subject, measured, needed, change, urgency=None if is_ours else urgency)
        elif answers:
            yield Finding(Urgency.PASS, subject, "in use, and a node responds", needed)
        else:
            measured = f"used by a process of {account_of(taken[0].uid).name}"
            yield Finding(urgency, subject, measured, needed, f"{change}; run as root to see which process it is")


def _hosts(address: str) -> set[str]:
    """Return the IP addresses that an address resolves to, or an empty set if it does not resolve."""
    host, port = split_address(address)
    if host in WILDCARDS:
        return {host}
    try:
        return {str(found[4][0]).partition("%")[0] for found in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)}
    except (OSError, UnicodeError):
        return set()


def _is_same(wanted: BindAddress, hosts: set[str], found: ListeningSocket) -> bool:
    if (split_address(wanted.address)[1], wanted.is_udp) != (found.port, found.is_udp):
        return False
    return found.host in hosts or found.host in WILDCARDS or not hosts.isdisjoint(WILDCARDS)

"""Finds the local host's entry in a cluster file, by a given name or by the host's own names and addresses."""

from __future__ import annotations

import difflib
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from dsdbd.config.cluster_file.machine import Machine
from dsdbd.config.cluster_file.reader import MachinesFile
from dsdbd.config.line_numbers import KeyPath
from dsdbd.config.schema.sections import ClusterFile
from dsdbd.config.schema.table import TOP
from dsdbd.config.sources import RANK_CLUSTER_FILE, Problem, Source
from dsdbd.system.network.own_names import is_own_address, own_names

_MAX_LISTED_HOSTS = 20
_HOSTNAME: KeyPath = (TOP, None, "hostname")


def local_settings(machines: MachinesFile, path: Path, sources: Sequence[Source]) -> tuple[Source, ClusterFile | None]:
    """Return the cluster file's settings for this host, and the file's other properties (None on error).

    ``sources`` are the configuration sources that override the cluster file, dsdb.conf first. A hostname in one of them
    selects this host's entry, and is removed from that source.
    """
    given = [source.given.pop(_HOSTNAME) for source in sources if _HOSTNAME in source.given]
    if machines.source.problems:
        return machines.source, None
    name = str(given[-1].value) if given else ""
    machine = find_machine(machines.machines, name)
    if isinstance(machine, str):
        origin = f"{given[-1].origin}: " if given else ""
        machines.source.problems.append(Problem(RANK_CLUSTER_FILE, 0, f"{path}: {origin}{machine}"))
        return machines.source, None
    source = machines.source_of(machine)
    may_found = machine.founds or not any(one.founds for one in machines.machines)
    return source, ClusterFile(path, machine.name, machines.digest, machines.secret, may_found)


def find_machine(
    machines: Sequence[Machine],
    given: str,
    own: Callable[[], Iterable[str]] = own_names,
    is_own: Callable[[str], bool] = is_own_address,
) -> Machine | str:
    """Return the cluster file's entry for the host named ``given``, or for the local host if ``given`` is empty.

    Returns an error message instead unless exactly one entry matches.
    """
    if given:
        found = _named(machines, given)
        if len(found) == 1:
            return found[0]
        return (
            f'"{given}" is not one of the listed hosts: {_names(machines, given)}; use one of these names, or '
            "add the host to the file"
        )
    names = [name for name in own() if name]
    found = next(filter(None, (_named(machines, name) for name in names)), [])
    found = found or [machine for machine in machines if is_own(machine.address)]
    if len(found) == 1:
        return found[0]
    this = f"this host ({names[0]})" if names else "this host"
    cause = f"{this} matches {'several' if found else 'none'} of the listed hosts"
    return f"{cause}: {_names(found or machines, names[0] if names else '')}; select its entry with -hostname"


def _named(machines: Sequence[Machine], name: str) -> list[Machine]:
    """Return the cluster file's host entries with this name.

    If there are none, match by address or by name without the domain.
    """
    name = name.casefold().rstrip(".")
    return [one for one in machines if one.name.casefold() == name] or [
        one
        for one in machines
        if one.address.casefold() == name or name in _labels(one.name) or one.name.casefold() in _labels(name)
    ]


def _labels(name: str) -> tuple[str, ...]:
    """Return the first label of a qualified host name as a tuple, which is empty for short names and IP addresses."""
    first, dot, rest = name.casefold().partition(".")
    return (first,) if dot and not rest.replace(".", "").isdigit() else ()


def _names(machines: Sequence[Machine], wanted: str) -> str:
    """Format the host names as a list, with the closest match to ``wanted`` first."""
    names = [machine.name for machine in machines]
    close = difflib.get_close_matches(wanted, names, 1, 0)
    ordered = list(dict.fromkeys((*close, *names)))
    further = f" and {len(ordered) - _MAX_LISTED_HOSTS} more" if len(ordered) > _MAX_LISTED_HOSTS else ""
    return ", ".join(ordered[:_MAX_LISTED_HOSTS]) + further

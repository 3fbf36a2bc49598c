"""Decides from marker files and generation numbers whether a storage directory belongs to this node.

This module performs no I/O.

``data``, ``wal`` and ``hh`` each hold a marker with the cluster, the node, the directory kind and a generation number.
The number increases at every startup, every clean shutdown and every minute in which data was stored. The metadata
directory records the same numbers after the markers are written, so a marker that is one ahead after a crash is treated
as current.

A directory that is empty because its disk is not mounted, belongs to another node, or is an old copy is therefore never
mistaken for the right one. Peers also remember each other's numbers, which detects a node whose directories are all
old, for example after a virtual machine was restored from a snapshot.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from enum import Enum, StrEnum
from typing import NamedTuple

import msgspec

from dsdbd.text.import_command import import_command

MARK_FILE = "node-disk.json"
"""The name of the file in each data, WAL and hint directory that identifies the node to which it belongs."""
RECORD_FILE = "disks.json"
"""The file in the metadata directory that records what each storage directory's marker file should contain.

Version 0.1.0 ignores both this file and the marker files.
"""
_MAX_DISPLACED = 8
FLAG = "-accept-lost-data"
DETACH_ADVICE = 'To use a copy as an independent cluster, run "dsdbd detach" on the copy, never on the original'


class Kind(StrEnum):
    """The kinds of storage directory, named as in the Debian package."""

    DATA = "data"
    WAL = "wal"
    HH = "hh"


SETTINGS = {Kind.DATA: "[data] dir", Kind.WAL: "[data] wal-dir", Kind.HH: "[hinted-handoff] dir"}


class Mark(msgspec.Struct, frozen=True):
    """The contents of a storage directory's marker file, which identifies its node and reveals an outdated copy."""

    cluster_id: str
    uuid: str
    directory: str
    number: int
    format: int = 1
    displaced: tuple[Mark, ...] = ()
    """The markers that were overwritten while the directory held no points, so that their nodes can return."""

    def belongs_to(self, cluster_id: str, uuid: str) -> bool:
        """Return True if the given node wrote this marker."""
        return (self.cluster_id, self.uuid) == (cluster_id, uuid)

    def displaced_by(self, cluster_id: str, uuid: str) -> tuple[Mark, ...]:
        """Return ``displaced`` for the marker with which the given node overwrites this marker."""
        if self.belongs_to(cluster_id, uuid):
            return self.displaced
        return (*self.displaced[: _MAX_DISPLACED - 1], msgspec.structs.replace(self, displaced=()))


class Restoration(StrEnum):
    """Whether a node is waiting for the replicas of a lost disk to be restored."""

    DONE = "done"
    PENDING = "pending"
    IF_REPLACEMENT = "if-replacement"
    """The node is new, and waits only if it has the address of a removed data node."""


class RememberedPeer(msgspec.Struct, frozen=True):
    """A peer's address and the highest generation number that the peer has reported for its directories.

    A peer that later starts with a lower number has been restored from an outdated copy.
    """

    address: str
    number: int


class Record(msgspec.Struct, frozen=True):
    """The record of directory generations that is stored in the metadata directory.

    ``numbers`` maps each directory to its generation number. ``refill`` means that data loss was accepted and this node
    has not yet dropped the replicas that other nodes also hold. ``older`` means that the directories are an older copy,
    from which only shards without other replicas are used. ``others`` holds the remembered peers by UUID.
    ``old_metadata`` means that the metadata directory is an older copy that has not caught up yet. For ``published``,
    see ``public_number``.
    """

    cluster_id: str
    uuid: str
    numbers: dict[str, int] = {}
    refill: bool = False
    older: bool = False
    format: int = 1
    others: dict[str, RememberedPeer] = {}
    old_metadata: bool = False
    published: int = 0
    step: int = 0
    """A finer counter than ``published``, which is compared only when the node's address changes.

    Snapshots of all nodes that were taken seconds apart can therefore still be restored at their addresses.
    """
    generations: dict[str, tuple[int, int]] = {}
    """The number and the step that each peer has last reported, by UUID."""
    location: tuple[int, int] = (0, 0)
    """The device and inode of the metadata directory at the last step, which change if its files are copied."""
    superseded: int = 0
    """The number for ``-accept-lost-data`` if the directories were rejected as a copy at another address, or 0."""
    restoration: Restoration = Restoration.DONE

    @property
    def number(self) -> int:
        """The highest generation number (a counter that reveals outdated copies) among this node's directories."""
        return max(self.numbers.values(), default=0)

    @property
    def public_number(self) -> int:
        """The directory generation number that this node reports to its peers.

        If a peer remembers a higher number, this node's directories are an outdated copy. The reported number advances
        to ``number`` only after a peer has responded. Otherwise an outdated copy that restarts a few times in isolation
        would reach the number that its peers remember.
        """
        return self.published or self.number


class DirectoryContent(NamedTuple):
    """What was found in a storage directory: its marker file, and whether it holds rows or hints (``has_points``)."""

    mark: Mark | None
    has_points: bool


class Situation(Enum):
    """The result of checking whether a directory belongs to this node and is current."""

    OWN = "the one it had"
    NEW = "not used before"
    EMPTY = "empty, and this node had a directory with a mark"
    FOREIGN = "another node's, or another of the three directories"
    OLDER = "an older copy"
    NEWER = "newer than the metadata directory"


USABLE = frozenset((Situation.OWN, Situation.NEW))
ACCEPTABLE = frozenset((Situation.EMPTY, Situation.OLDER, Situation.NEWER))
"""The directory states that ``-accept-lost-data`` can override. Another node's directories are never modified."""


def classify_directory(
    kind: Kind, seen: DirectoryContent, cluster_id: str, uuid: str, number: int | None, *, had_points: bool
) -> Situation:
    """Determine whether a storage directory belongs to the node ``uuid`` and is current.

    ``number`` is the generation number that the node last recorded for the directory. It is None if none was ever
    recorded, and 0 if the directory was missing before its first marker file was written. ``had_points`` means that
    version 0.1.0, which wrote no marker files, must have left data in the directory.
    """
    mark = seen.mark
    if mark is not None and (mark.cluster_id, mark.uuid, mark.directory) != (cluster_id, uuid, kind.value):
        # For example, the marker of a node that started to join one cluster and now joins another.
        return Situation.NEW if number is None and not seen.has_points else Situation.FOREIGN
    if number is None:
        return Situation.EMPTY if mark is None and not seen.has_points and had_points else Situation.NEW
    if mark is None:
        return Situation.EMPTY if not seen.has_points else Situation.OLDER if number else Situation.NEW
    if mark.number < number:
        return Situation.OLDER
    return Situation.OWN if mark.number <= number + 1 else Situation.NEWER


def is_accepted(situation: Situation, number: int, accepted: frozenset[int]) -> bool:
    """Return True if the operator has accepted the loss of a directory with ``-accept-lost-data``.

    The flag must give the directory's generation number, so a flag that is left over from an earlier loss does not
    apply.
    """
    return situation in ACCEPTABLE and number in accepted


def flag_for(number: int, process: int) -> str:
    """Return the option that accepts a loss. It names the process, because another can reach that number later."""
    return f"{FLAG}={number}" if process == 1 else f"{FLAG}={process}:{number}"


def problem(
    paths: Mapping[Kind, str], situation: Situation, mark: Mark | None, number: int, uuid: str, process: int = 1
) -> str:
    """Return a message that explains why storage directories are unusable and what to do, or "" if they are usable.

    All directories in ``paths`` must have the same problem, ``situation``.
    """
    where, many = _listed(paths), len(paths) > 1
    flag = f"start once with {flag_for(number, process)}"
    if process > 1:
        flag += " or, if process 1 reports the same, with only its flag, which covers all processes"
    flag += " (for a package installation, add it to DSDB_OPTS in /etc/default/dsdb)"
    match situation:
        case Situation.EMPTY:
            disk, given = ("their disks", "the disks are") if many else ("its disk", "the disk is")
            return (
                f"{where} {'are' if many else 'is'} empty, but this node has stored data there before: mount "
                f"{disk}. If {given} lost, {flag}: {_loss_consequence(paths)}"
            )
        case Situation.FOREIGN:
            assert mark is not None
            if mark.uuid == uuid:
                return (
                    f"{where} is this node's {mark.directory} directory: two directories are swapped, either in "
                    "the configuration or in their mount points; swap them back"
                )
            whose = f"the {mark.directory} directory of node {mark.uuid} of cluster {mark.cluster_id}"
            return (
                f"{where} is {whose}, not this node's: mount this node's own disk there. If that disk is lost, "
                f"move the files elsewhere, keep them, and restart the node{_import_advice(paths, 'Its')}"
            )
        case Situation.OLDER:
            copies, newest, lost = ("older copies", "ones", "they are") if many else ("an older copy", "one", "that is")
            return (
                f"{where} {'are' if many else 'is'} {copies} of this node's data: restore the newest {newest}. If "
                f"{lost} lost, {flag}: points in the older copy are then used only if no other node has them"
            ) + _import_advice(paths, "While the node is stopped, the")
        case Situation.NEWER:
            return (
                f"{where} {'are' if many else 'is'} newer than the metadata directory, which is an older copy: "
                f"restore the newest metadata directory. If it is lost, {flag}: shards that are missing from the "
                "older metadata are set aside, not "
                f"removed{_import_advice(paths, 'While the node is stopped, the')}"
            )
        case _:
            return ""


def _import_advice(paths: Mapping[Kind, str], start: str) -> str:
    """Return advice on importing the points in the given directories, or "" if they hold only hints."""
    if Kind.DATA in paths:
        command = import_command(paths[Kind.DATA], paths.get(Kind.WAL))
    elif Kind.WAL in paths:
        command = import_command(paths[Kind.WAL])
    else:
        return ""
    return f". {start} points can be copied into a running cluster with: {command}"


def _loss_consequence(kinds: Collection[Kind]) -> str:
    if set(kinds) == {Kind.HH}:
        return (
            "owners that were down recover missing writes from each other, and hints that only this node held are lost"
        )
    return "the data is restored from replicas on other nodes, and points without another replica are lost"


def _listed(paths: Mapping[Kind, str]) -> str:
    named = [f"{SETTINGS[kind]} {path}" for kind, path in paths.items()]
    return " and ".join([", ".join(named[:-1]), named[-1]] if len(named) > 1 else named)


def foreign_data_message(
    paths: Mapping[Kind, str], marks: Mapping[Kind, Mark | None], meta_dir: str, *, of_influxdb: bool = False
) -> str:
    """Return the startup error for a node that has no identity but whose directories already contain points."""
    owner = next((mark for mark in marks.values() if mark is not None), None)
    if owner is None and of_influxdb:
        return (
            f"{_listed(paths)} {('holds' if len(paths) == 1 else 'hold')} InfluxDB files, which DSDB neither "
            "reads nor changes. Set other directories in the configuration, start the node, and copy the "
            f"databases with: {import_command(paths.get(Kind.DATA, 'DIRECTORY'))}"
        )
    whose = "another node" if owner is None else f"node {owner.uuid} of cluster {owner.cluster_id}"
    return (
        f"{_listed(paths)} {'holds' if len(paths) == 1 else 'hold'} points of {whose}, but {meta_dir} does not "
        "contain that node's identity. To continue as that node, mount or restore its metadata directory. If "
        "that directory is lost, move the data, wal and hh directories elsewhere, start an empty node, and "
        "import them."
    )

"""Checks the storage directories at startup and writes their marker files; ``identity`` has the rules.

A crash before the record in the metadata directory is updated leaves markers that are one generation ahead, and the
same numbers are written again next time. A marker that cannot be written, for example on a full disk, is unchanged.
"""

from __future__ import annotations

import contextlib
import re
import threading
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.disks import shared_loss
from dsdbd.cluster.disks.contents import has_points, has_user_points, is_whole_history, set_statistics_aside
from dsdbd.cluster.disks.identity import (
    FLAG,
    MARK_FILE,
    RECORD_FILE,
    SETTINGS,
    USABLE,
    DirectoryContent,
    Kind,
    Mark,
    Record,
    RememberedPeer,
    Restoration,
    Situation,
    classify_directory,
    flag_for,
    foreign_data_message,
    is_accepted,
    problem,
)
from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError, IdentityError, StartError, StorageFull
from dsdbd.meta.identity import FILE_NAME as IDENTITY_FILE
from dsdbd.meta.identity import Phase, load_identity
from dsdbd.meta.state import lookups
from dsdbd.meta.stored_metadata import read_metadata
from dsdbd.storage.wal.checkpoint import LOG_ID_FILE
from dsdbd.system.disk import durable_files
from dsdbd.system.disk.directories import is_locked, lock_until_exit, refusal
from dsdbd.text.import_command import import_command

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping
    from pathlib import Path

    from dsdbd.config import Config
    from dsdbd.meta.identity import Identity

log = structlog.get_logger("disks")


class DiskMarks:
    """Detects missing, foreign and outdated storage directories with marker files.

    Each marker file holds a generation number that increases over time, so an outdated copy has a lower number. Methods
    block unless noted otherwise.

    ``accepted`` holds the generation numbers passed to ``-accept-lost-data``. ``problems`` maps each unusable directory
    kind to the reason. ``others`` holds the remembered peers by UUID and is updated by the event loop. ``unwritable``
    holds the reasons, other than a full disk, why markers cannot be written. ``is_confirmed`` means that since startup
    a peer has confirmed this node's generation. ``is_refuted`` means that a peer remembers a higher generation, so the
    node is stopping.
    """

    def __init__(self, config: Config, accepted: frozenset[int]) -> None:
        self._meta_dir = config.meta.dir
        self._paths: dict[Kind, Path] = {}
        if config.data.enabled:
            self._paths = {Kind.DATA: config.data.dir, Kind.WAL: config.data.wal_dir}
        if config.hinted_handoff.enabled:
            self._paths[Kind.HH] = config.hinted_handoff.dir
        self._accepted = accepted
        self._process = config.host_process.number
        self._record: Record | None = None
        self._taken: set[Kind] = set()
        self._lock = threading.Lock()
        self.problems: dict[str, str] = {}
        self.unwritable: dict[str, str] = {}
        self.others: dict[str, RememberedPeer] = {}
        self.generations: dict[str, tuple[int, int]] = {}
        self.last_step: tuple[int, int] | None = None
        """The generation that ``step`` last stored in this process, which peers may remember."""
        self.witnessed: set[str] = set()
        self.is_accepted_copy = False
        self._abstains = False
        self.is_confirmed = False
        self.is_refuted = False
        self.is_moving = False
        """Whether the node has a new address, and has not reached a leader from there yet."""
        self._seen_marks: set[Kind] = set()
        self._displaced: dict[Kind, tuple[Mark, ...]] = {}
        self._holds_influxdb_files = False
        self.repaired: list[Path] = []

    @property
    def has_storage(self) -> bool:
        """Whether this node has usable data and WAL directories."""
        return {Kind.DATA, Kind.WAL} <= self._taken

    @property
    def refill(self) -> bool:
        """Whether this node must still give up its replicated shards after the operator accepted a lost disk."""
        return self._record is not None and self._record.refill

    @property
    def may_have_lost_data(self) -> bool:
        """Whether this node was started on empty or outdated directories, or with permission to use such."""
        return bool(self._accepted) or self.is_accepted_copy or self.refill or self.older

    @property
    def older(self) -> bool:
        """Whether the storage directories are an outdated copy, such as a restored snapshot."""
        return self._record is not None and self._record.older

    @property
    def restoration(self) -> Restoration:
        """Whether this node is waiting for lost replicas. Does not block."""
        return Restoration.DONE if self._record is None or Kind.DATA not in self._paths else self._record.restoration

    def reject_foreign_directories(self) -> None:
        """Raise IdentityError if a directory holds points although this node has no identity yet."""
        seen = {kind: _inspect(kind, path) for kind, path in self._paths.items()}
        held = {kind: str(self._paths[kind]) for kind, one in seen.items() if one.has_points}
        if held:
            marks = {kind: seen[kind].mark for kind in held}
            of_influxdb = not any(marks.values()) and (self._meta_dir / "meta.db").exists()
            self._holds_influxdb_files = of_influxdb
            raise IdentityError(foreign_data_message(held, marks, str(self._meta_dir), of_influxdb=of_influxdb))

    def foreign_directories(self, identity: Identity) -> list[str]:
        """Return a message for each directory that holds points of another node. Changes nothing; raises StartError."""
        seen = {kind: _inspect(kind, path) for kind, path in self._paths.items()}
        return [
            problem({kind: str(self._paths[kind])}, Situation.FOREIGN, one.mark, 0, identity.uuid)
            for kind, one in seen.items()
            if classify_directory(kind, one, identity.cluster_id, identity.uuid, None, had_points=False)
            is Situation.FOREIGN
        ]

    def with_import_advice(self, message: str) -> str:
        """Return a startup error message, with the import command appended if the directories hold points."""
        if Kind.DATA not in self._paths or self._holds_influxdb_files:  # that error has its own command
            return message
        data, wal = self._paths[Kind.DATA], self._paths[Kind.WAL]
        if Kind.DATA not in self._taken and is_locked(data):
            return message
        with contextlib.suppress(OSError):
            if not has_points(Kind.DATA, data) and not has_points(Kind.WAL, wal):
                return message
        return (
            f"{message.rstrip('.')}. Keep this node's directories. Even if you move them, their points can be "
            f"copied into a running cluster (see docs/guides/recover-data.md): {import_command(data, wal)}"
        )

    @property
    def has_old_metadata(self) -> bool:
        """Whether the metadata directory is an outdated copy that has not been accepted or brought up to date."""
        return self._record is not None and self._record.old_metadata

    @property
    def old_metadata(self) -> str:
        """The warning that the metadata directory is an older copy, or "" if the directory is current."""
        if self._record is None or not self._record.old_metadata:
            return ""
        return (
            f"[meta] dir {self._meta_dir} is an older copy: this node cannot vote until it has caught up with the "
            "leader. If there is no leader, start the missing nodes or restore the newest copy; if both are "
            f"lost, start once with {self.flag(self._record.number)}"
        )

    def flag(self, number: int) -> str:
        """Return the option with which the operator accepts the loss of a generation of this node's directories."""
        return flag_for(number, self._process)

    @property
    def number(self) -> int:
        """The generation number of this node's directories, which peers remember to detect an outdated copy.

        The value is 0 before the directories are checked. Thread-safe.
        """
        return 0 if self._record is None else self._record.public_number

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses of the peers known from earlier runs, which are asked if this node's disks are outdated."""
        return tuple(other.address for other in self.others.values())

    def load(self, identity: Identity) -> None:
        """Load the saved state of the storage directories and the peers to contact at startup. Raises StartError."""
        self._record = self._load(identity)
        if self._record is not None:
            self.others.update(self._record.others)
            self.generations.update(self._record.generations)

    def repair(self, identity: Identity, is_single_host: Callable[[], bool]) -> None:
        """Rewrite the empty or torn markers of a single host, after ``load``. A missing marker is never replaced."""
        numbers = {} if self._record is None else self._record.numbers
        for kind, directory in self._paths.items():
            with contextlib.suppress(OSError, StartError):
                path = directory / MARK_FILE
                if path.exists() and _read_mark(directory) is None and is_single_host() and not self.is_in_use():
                    mark = Mark(identity.cluster_id, identity.uuid, kind.value, numbers.get(kind, 1))
                    durable_files.write_atomic(path, msgspec.json.encode(mark))
                    log.warning("damaged file repaired", path=str(path))
                    self.repaired.append(path)

    def open(self, identity: Identity, remembered: int = 0) -> None:
        """Check the storage directories, and list the unusable ones in ``problems``.

        The marker files of the directories that belong to this node are updated. ``remembered`` is the highest
        directory generation number that peers remember for this node; a lower local number reveals an outdated copy.
        The method can be called again to recheck unusable directories. Raises StartError.
        """
        with self._lock:
            self._reclaim(identity)
            self._open(identity, remembered)
            shared_loss.forget(self._meta_dir)

    def _reclaim(self, identity: Identity) -> None:
        """Take back the directories that a start without the metadata disk has marked, unless it stored points."""
        found = [
            (kind, path, mark, own)
            for kind, path in self._paths.items()
            if kind not in self._taken and (mark := _read_mark(path)) is not None
            for own in mark.displaced
            if own.belongs_to(identity.cluster_id, identity.uuid) and own.directory == mark.directory == kind
        ]
        try:
            if any(is_locked(path) or has_user_points(kind, path) for kind, path, _, _ in found):
                return
            for kind, path, mark, own in found:
                set_statistics_aside(kind, path, mark.cluster_id)
                durable_files.write_atomic(path / MARK_FILE, msgspec.json.encode(own))
                log.info("directory reclaimed after a start without the metadata disk", directory=str(path))
        except OSError as error:
            log.warning("directory cannot be marked", directory=error.filename, reason=error.strerror)

    def _open(self, identity: Identity, remembered: int) -> None:
        record = self._record
        had_points = record is None and self._owns_shards(identity)
        restoration = Restoration.IF_REPLACEMENT if identity.phase is Phase.JOINING else Restoration.DONE
        record = record or Record(identity.cluster_id, identity.uuid, restoration=restoration)
        record = msgspec.structs.replace(record, published=record.public_number, superseded=0)
        if not any(record.location):
            record = msgspec.structs.replace(record, location=self._location())
        self.is_confirmed |= remembered > 0
        if remembered > record.published:
            # The metadata directory is itself an old copy, so treat every directory as older than the generation that
            # peers remember.
            numbers = dict.fromkeys(record.numbers, max(remembered, record.number + 1))
            record = msgspec.structs.replace(record, numbers=numbers, old_metadata=True, published=remembered)
            log.warning("metadata directory is an older copy", directory=str(self._meta_dir), number=remembered)
        seen = {kind: _inspect(kind, path) for kind, path in self._paths.items() if kind not in self._taken}
        situations = self._judge(seen, record, identity, had_points=had_points)
        numbers = dict(record.numbers)
        shared = [kind for kind in shared_loss.received(self._meta_dir) if kind in situations]
        self._accepted |= {numbers.get(kind, 0) for kind in shared if situations[kind] not in USABLE}
        refill, older = record.refill, record.older
        usable: list[Kind] = []
        refused: list[Kind] = []
        for kind, situation in situations.items():
            if situation not in USABLE and is_accepted(situation, record.numbers.get(kind, 0), self._accepted):
                log.warning("loss of points accepted", directory=str(self._paths[kind]), was=situation.value, flag=FLAG)
                shared_loss.pass_on(self._meta_dir, kind)
                refill = refill or kind is not Kind.HH
                older = older or (kind is not Kind.HH and situation is not Situation.EMPTY)
            elif situation not in USABLE:
                # Record the directory even if version 0.1.0 left it without a marker file.
                numbers.setdefault(kind, 0)
                refused.append(kind)
                continue
            usable.append(kind)
            self._note_mark(kind, seen[kind].mark, situation, identity)
        old_metadata = record.old_metadata or Situation.NEWER in situations.values()
        old_metadata = old_metadata and (self._abstains or not self._accepted.intersection(numbers.values()))
        self._record_problems({kind: situations[kind] for kind in refused}, seen, numbers, identity.uuid)
        restoration = Restoration.PENDING if refill else record.restoration
        self._record = msgspec.structs.replace(
            record, numbers=numbers, refill=refill, older=older, old_metadata=old_metadata, restoration=restoration
        )
        if (refill, older) != (record.refill, record.older):
            # Save the record first, because a directory looks healthy as soon as its marker is rewritten.
            self._save(self._record)
        if usable:
            self._mark(usable)
            self._taken.update(usable)
            for kind in {Kind.DATA, Kind.WAL}.intersection(usable):
                lock_until_exit(self._paths[kind])

    def _note_mark(self, kind: Kind, mark: Mark | None, situation: Situation, identity: Identity) -> None:
        if mark is not None:
            self._displaced[kind] = mark.displaced_by(identity.cluster_id, identity.uuid)
            if situation is Situation.OWN:
                self._seen_marks.add(kind)

    def _judge(
        self, seen: Mapping[Kind, DirectoryContent], record: Record, identity: Identity, *, had_points: bool
    ) -> dict[Kind, Situation]:
        wal_dir = self._paths.get(Kind.WAL, self._meta_dir)
        try:
            # Without markers, an empty data directory is plausible only if nothing has been flushed yet.
            bare = {
                Kind.DATA: had_points and not is_whole_history(wal_dir),
                Kind.WAL: had_points and not (wal_dir / LOG_ID_FILE).exists(),
            }
        except OSError as error:
            raise _unreadable(wal_dir, error) from error
        return {
            kind: classify_directory(
                kind,
                one,
                identity.cluster_id,
                identity.uuid,
                record.numbers.get(kind),
                had_points=bare.get(kind, False),
            )
            for kind, one in seen.items()
        }

    def _record_problems(
        self,
        refused: Mapping[Kind, Situation],
        seen: Mapping[Kind, DirectoryContent],
        numbers: Mapping[str, int],
        uuid: str,
    ) -> None:
        """Fill ``problems`` with the reasons why directories are unusable; equal causes share one message."""
        alike: dict[tuple[Situation, int, Mark | None], dict[Kind, str]] = {}
        for kind, situation in refused.items():
            mark = seen[kind].mark if situation is Situation.FOREIGN else None
            alike.setdefault((situation, numbers[kind], mark), {})[kind] = str(self._paths[kind])
        problems: dict[str, str] = {}
        for (situation, number, mark), paths in alike.items():
            sentence = problem(paths, situation, mark, number, uuid, self._process)
            problems |= dict.fromkeys(map(str, paths), sentence)
            if sentence not in self.problems.values():
                log.error("directories not used", directories=list(paths.values()), reason=sentence)
        self.problems = problems

    def renew(self) -> None:
        """Increment the generation number in each directory's marker file after data was stored.

        A copy of a directory that was made earlier can then be recognized as outdated.
        """
        with self._lock:
            if self._record is not None and self._taken and not self._gone():
                self._mark(sorted(self._taken))

    @property
    def has_news(self) -> bool:
        """Whether the directory generation numbers of this node or its peers need saving. Does not block."""
        return self._record is not None and self._with_news(self._record) != self._record

    def save_news(self) -> None:
        """Save the directory generation numbers that peers have reported, which later reveal outdated copies.

        If a peer has confirmed that this node's directories are current, also advance the number that this node
        reports.
        """
        with self._lock:
            if self._record is not None and self._taken and not self._gone():
                record = self._with_news(self._record)
                # Ignore a failure: the save is retried, and the next renewal of the marker files reports the error.
                with contextlib.suppress(OSError):
                    self._save(record)
                    self._record = record

    @property
    def _may_advance(self) -> bool:
        """Whether the generation may advance. A copy that lagging members admitted must not overtake its original."""
        return self.is_confirmed and not self.is_refuted and not self.is_moving

    def _with_news(self, record: Record) -> Record:
        published = max(record.number, record.published) if self._may_advance else record.public_number
        return msgspec.structs.replace(
            record, others=dict(self.others), generations=dict(self.generations), published=published
        )

    def gone(self) -> str:
        """Return an error message if a directory has disappeared while the node is running, otherwise ""."""
        with self._lock:
            return self._gone()

    def _gone(self) -> str:
        # Open files keep working after a disk is detached, and new files would be created under its mount point.
        for kind in sorted(self._seen_marks):
            path = self._paths[kind]
            try:
                found = _read_mark(path)
            except StartError as error:
                return error.message
            if found is None or self._record is None or found.uuid != self._record.uuid or found.directory != kind:
                return f"{SETTINGS[kind]} {path} disappeared while this node was running: mount its disk again"
        if self._seen_marks and not (self._meta_dir / IDENTITY_FILE).exists():
            return f"[meta] dir {self._meta_dir} disappeared while this node was running: mount its disk again"
        with contextlib.suppress(StartError):
            stored = load_identity(self._meta_dir)
            if stored is not None and self._record is not None and stored.uuid != self._record.uuid:
                return (
                    f"[meta] dir {self._meta_dir} now holds another identity, probably because its disk was mounted "
                    "after this node had started: start the node again"
                )
        return ""

    def restored(self) -> None:
        """Record that no lost replica is missing anymore. Raises OSError."""
        self._end(restoration=Restoration.DONE)

    def refilled(self) -> None:
        """Record that the replicas on the lost disk have been dropped. Raises OSError."""
        self._end(refill=False, older=False)

    def caught_up(self) -> None:
        """Record that the local metadata has caught up with the cluster. Raises OSError."""
        self._end(old_metadata=False)

    @property
    def generation(self) -> tuple[int, int]:
        """The public number and the step, which are compared when the node's address changes. Does not block."""
        record = self._record
        return (0, 0) if record is None else (record.public_number, record.step)

    @property
    def announced_generation(self) -> tuple[int, int] | None:
        """The generation that peers check in an address change, or None if the operator has accepted an old copy."""
        return None if self.is_accepted_copy else self.generation

    def step(self) -> bool:
        """Advance the generation durably. Return False if that fails, or if no peer has confirmed the directories."""
        with self._lock:
            if self._record is None or not self._taken or not self._may_advance or self._gone():
                return False
            record = self._with_news(msgspec.structs.replace(self._record, step=self._record.step + 1))
            try:
                record = msgspec.structs.replace(record, location=self._location())
                self._save(record)
            except OSError:
                return False
            self._record = record
            self.last_step = self.generation
            return True

    def witness(self, uuid: str, generation: tuple[int, int]) -> None:
        """Remember the generation that a running member has reported from its known address."""
        self.generations[uuid] = generation
        self.witnessed.add(uuid)

    def _location(self) -> tuple[int, int]:
        status = self._meta_dir.stat()
        return status.st_dev, status.st_ino

    def is_original(self) -> bool:
        """Return True if the metadata directory has stayed in place, or the operator has declared it current."""
        record = self._record
        return record is None or record.location == self._location() or record.public_number in self._accepted

    def is_in_use(self) -> bool:
        """Return True if a running node has locked the directories."""
        return any(map(is_locked, (self._meta_dir / "raft" / "raft.lock", *self._paths.values())))

    @property
    def is_superseded(self) -> bool:
        """Whether an earlier startup at another address found that these directories are a copy."""
        return self._record is not None and self._record.superseded > 0

    def mark_superseded(self, remembered: int) -> int:
        """Remember that these directories are a copy, and return the number with which an operator can accept them."""
        with self._lock:
            if self._record is None:
                return remembered
            number = max(remembered, self._record.number + 1, self._record.superseded)
            self._record = msgspec.structs.replace(self._record, superseded=number)
            # A second process may have been started on the original's own directories.
            if self._taken or not self.is_in_use():
                with contextlib.suppress(OSError):
                    self._save(self._record)
            return number

    def accept_copy(self, number: int, *, abstains: bool) -> bool:
        """Return True if the operator has accepted the copy. With ``abstains``, it votes only after catching up."""
        if Kind.DATA in shared_loss.received(self._meta_dir):
            self._accepted |= {number}
        self.is_accepted_copy, self._abstains = number in self._accepted, abstains
        if self.is_accepted_copy:
            for kind in self._paths:
                shared_loss.pass_on(self._meta_dir, kind)
        return self.is_accepted_copy

    def require_directories_of(self, uuids: Collection[str]) -> None:
        """Raise IdentityError unless the data and WAL directories exist, and no directory is another node's."""
        for kind, path in self._paths.items():
            mark = _read_mark(path)
            if kind is not Kind.HH if mark is None else mark.uuid not in uuids:
                raise IdentityError(f"{SETTINGS[kind]} {path} is not this node's directory: mount its copy there")

    def reassign(self, former: Identity, identity: Identity) -> None:
        """Give the directories to a new identity, and forget the peers; idempotent. Raises OSError."""
        for path in self._paths.values():
            if (mark := _read_mark(path)) is not None:
                renewed = Mark(identity.cluster_id, identity.uuid, mark.directory, mark.number)
                durable_files.write_atomic(path / MARK_FILE, msgspec.json.encode(renewed))
        if (record := self._load(former)) is not None:
            self._save(Record(identity.cluster_id, identity.uuid, record.numbers, record.refill, record.older))

    def _end(self, **flags: bool | Restoration) -> None:
        with self._lock:
            assert self._record is not None
            record = msgspec.structs.replace(self._record, **flags)
            self._save(record)
            self._record = record

    def _mark(self, kinds: list[Kind]) -> None:
        assert self._record is not None
        numbers = dict(self._record.numbers)
        number = 1 + max(numbers.values(), default=0)
        for kind in kinds:
            # Increment this directory's own number; a larger step would make it look newer than the metadata directory.
            own = numbers[kind] + 1 if kind in numbers else number
            mark = Mark(
                self._record.cluster_id, self._record.uuid, kind.value, own, displaced=self._displaced.get(kind, ())
            )
            try:
                durable_files.make_dirs(self._paths[kind])
                durable_files.write_atomic(self._paths[kind] / MARK_FILE, msgspec.json.encode(mark))
            except OSError as error:
                log.warning("directory cannot be marked", directory=str(self._paths[kind]), reason=error.strerror)
                refused = refusal(error, (self._paths[kind],))
                if refused is not None and not isinstance(refused, StorageFull):
                    self.unwritable[kind] = refused.message
            else:
                self.unwritable.pop(kind, None)
                self._seen_marks.add(kind)
                numbers[kind] = own
        record = self._with_news(msgspec.structs.replace(self._record, numbers=numbers))
        try:
            self._save(record)
        except OSError as error:
            log.warning("record of directory marks cannot be written", reason=error.strerror)
        else:
            self._record = record

    def _load(self, identity: Identity) -> Record | None:
        path = self._meta_dir / RECORD_FILE
        try:
            record = decode_json(path.read_bytes(), Record)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise _unreadable(path, error) from error
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            # The marker files still show which node the directories belong to, but not whether they are current.
            log.warning("record of directory marks is damaged", path=str(path), reason=str(error))
            return None
        return record if (record.cluster_id, record.uuid) == (identity.cluster_id, identity.uuid) else None

    def _save(self, record: Record) -> None:
        durable_files.write_atomic(self._meta_dir / RECORD_FILE, msgspec.json.encode(record))

    def _owns_shards(self, identity: Identity) -> bool:
        """Return True if the metadata on disk lists this node as a shard owner.

        This check is used at the first startup that writes marker files.
        """
        if identity.data_id is None:
            return False
        try:
            state = read_metadata(self._meta_dir).state
        except (DSDBError, OSError):
            # Startup reports the metadata error later.
            return False
        return any(identity.data_id in place.shard.owners for place in lookups.stored_shards(state))


def _inspect(kind: Kind, path: Path) -> DirectoryContent:
    """Return a directory's marker and whether the directory holds points. Raises StartError."""
    mark = _read_mark(path)
    try:
        return DirectoryContent(mark, has_points(kind, path))
    except OSError as error:
        raise _unreadable(path, error) from error


def _read_mark(path: Path) -> Mark | None:
    """Return a directory's marker, or None if the marker is missing or corrupt. Raises StartError."""
    try:
        return decode_json((path / MARK_FILE).read_bytes(), Mark)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise _unreadable(path / MARK_FILE, error) from error
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        log.warning("mark of a directory is damaged", path=str(path / MARK_FILE), reason=str(error))
        return None


def _unreadable(path: Path, error: OSError) -> StartError:
    return refusal(error, (path.parent,)) or StartError(f"cannot read {path}: {error.strerror}; check the disk")


def parse_accepted(text: str, process: int) -> frozenset[int]:
    """Return a process's numbers in the comma-separated list of ``-accept-lost-data``, ignoring anything else."""
    entries = (re.fullmatch(r"(?:([0-9]+):)?([0-9]+)", one) for one in re.split(r"[,\s]+", text))
    return frozenset(int(one[2]) for one in entries if one and int(one[1] or 1) == process)

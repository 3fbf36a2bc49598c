"""The only module that imports pysyncobj; it configures the library and replaces pickle with MessagePack.

pysyncobj 0.3.17 unpickles everything that it receives. Importing this module therefore replaces the library's
serialisation functions with MessagePack, and its ``pickle`` module with a stub that raises.
tests/meta/raft/test_library.py fails if a library file, or a private name that RaftCore overrides, changes.
"""

from __future__ import annotations

from typing import Any, BinaryIO, Final, NoReturn

import pysyncobj.journal as _journal
import pysyncobj.pickle as _pickle
import pysyncobj.syncobj as _syncobj
from pysyncobj import FAIL_REASON, SyncObj, SyncObjConf
from pysyncobj.config import SERIALIZER_STATE
from pysyncobj.node import Node, TCPNode
from pysyncobj.transport import Transport

from dsdbd import limits
from dsdbd.meta.raft import codec
from dsdbd.meta.raft.api import RaftTimings

__all__ = [
    "CANDIDATE",
    "ENTRY_COMMAND",
    "ENTRY_MEMBERSHIP",
    "ENTRY_NO_OP",
    "FAIL_REASON",
    "FOLLOWER",
    "LEADER",
    "LONG_AGO_S",
    "SERIALIZER_STATE",
    "Node",
    "SyncObj",
    "TCPNode",
    "Transport",
    "fail_reason_name",
    "make_configuration",
    "monotonic_s",
]

FOLLOWER: Final = 0
CANDIDATE: Final = 1
LEADER: Final = 2

JOURNAL_GROWTH_BYTES: Final = limits.MAX_RAFT_JOURNAL_BYTES

LONG_AGO_S: Final = -1e9
"""A ``monotonic_s`` value earlier than any real reading, used for events that have not happened yet."""

ENTRY_COMMAND: Final = 0
ENTRY_NO_OP: Final = 1
ENTRY_MEMBERSHIP: Final = 2
"""The type byte of a Raft log entry.

A new leader starts with a no-op. pysyncobj's type 3, which switches code versions, is never used.
"""

_FAIL_NAMES: Final = {value: name for name, value in vars(FAIL_REASON).items() if isinstance(value, int)}


def monotonic_s() -> float:
    """Return pysyncobj's monotonic time, so that all Raft code uses the same clock."""
    return float(_syncobj.monotonicTime())


def fail_reason_name(reason: int) -> str:
    """Return the name of a pysyncobj failure code, such as ``MISSING_LEADER``."""
    return str(_FAIL_NAMES.get(reason, f"UNKNOWN_{reason}"))


def make_configuration(timings: RaftTimings, *, compact_entries: int, chunk_bytes: int) -> Any:
    """Build the pysyncobj configuration, which disables its background thread, forking and password encryption."""
    timings.validate()
    return SyncObjConf(
        autoTick=False,
        appendEntriesUseBatch=True,
        dynamicMembershipChange=True,
        useFork=False,
        commandsWaitLeader=False,
        commandsQueueSize=limits.MAX_RAFT_PROPOSALS,
        appendEntriesPeriod=timings.append_period_s,
        raftMinTimeout=timings.election_timeout_s,
        raftMaxTimeout=2 * timings.election_timeout_s,
        leaderFallbackTimeout=timings.leader_lease_s,
        connectionTimeout=timings.dead_after_s,
        appendEntriesBatchSizeBytes=1 << 20,
        logCompactionBatchSize=chunk_bytes,
        logCompactionMinEntries=compact_entries,
        logCompactionMinTime=3600,
        logCompactionSplit=False,
        password=None,
    )


def _dumps(obj: object, _protocol: int | None = None) -> bytes:
    return codec.encode(obj)


def _dump(obj: object, file: BinaryIO, _protocol: int | None = None) -> None:
    file.write(codec.encode(obj))


def _load(file: BinaryIO) -> Any:
    return codec.decode(file.read())


class _Forbidden:
    """A stub that replaces the pickle module inside pysyncobj, so that any overlooked use of pickle fails."""

    def __getattr__(self, name: str) -> NoReturn:
        raise RuntimeError(f"pysyncobj tried to use pickle.{name}, which DSDB does not allow")


class _NoPoller:
    """A no-op replacement for pysyncobj's socket poller, which saves a system call in each iteration of its loop.

    pysyncobj's own sockets are never used.
    """

    def poll(self, _timeout_s: float) -> None:
        """Return immediately, because there are no sockets to poll."""


def _install() -> None:
    """Replace pysyncobj's serialisation functions, including the names bound with ``from … import``."""
    for name, function in (("dumps", _dumps), ("loads", codec.decode), ("dump", _dump), ("load", _load)):
        setattr(_pickle, name, function)
    _pickle.pickle = _Forbidden()
    _journal.dumps, _journal.loads = _dumps, codec.decode
    # The journalFile setting holds a journal object instead of a path.
    _syncobj.createJournal = lambda journal: journal
    _syncobj.createPoller = lambda _kind: _NoPoller()


_install()

"""Write consistency levels, acknowledgement counting, and the errors returned to clients. Performs no I/O."""

from __future__ import annotations

import enum
import re
from collections.abc import Sequence

import msgspec

from dsdbd.errors import DSDBError, MembershipRejected, OutcomeUnknown, RequestError, ShardUnavailable, Unavailable


class Consistency(enum.Enum):
    """The write consistency level: how many owners must durably store points before they are acknowledged."""

    ANY = "any"
    ONE = "one"
    QUORUM = "quorum"
    ALL = "all"


def parse_consistency(text: str) -> Consistency | None:
    """Parse a write consistency level, or return None if it is empty. Raises RequestError if it is invalid."""
    if not text:
        return None
    try:
        return Consistency(text.lower())
    except ValueError:
        raise RequestError("invalid consistency level") from None


def delete_level(text: str) -> Consistency | None:
    """Parse the level of a delete. Every delete uses the latest metadata, so ``linearizable`` adds no requirement."""
    return None if text.lower() == "linearizable" else parse_consistency(text)


def waits_for_all_owners(level: Consistency | None) -> bool:
    """Return True if a write also waits for all reachable owners, so that it is visible on each of them.

    This applies if no consistency level is specified or the level is ``any``. The write does not wait indefinitely for
    an owner that is down, fails or is slow.
    """
    return level is None or level is Consistency.ANY


def required_acks(level: Consistency | None, owners: int) -> int:
    """Return the number of acknowledgements required from ``owners`` replicas. At ``any``, hints also count."""
    match level:
        case Consistency.QUORUM:
            return owners // 2 + 1
        case Consistency.ALL:
            return owners
        case _:
            return 1


def remote_hint_counts(level: Consistency | None, owners: int) -> bool:
    """Return True if a hint stored on a non-owner may count as an acknowledgement from one unreachable owner.

    With an even number of owners, half of them are enough to overlap with any quorum read. A shard with two replicas
    can therefore accept ``quorum`` writes while one replica is down: the points are stored on two nodes, and a quorum
    read finds them.
    """
    return level is Consistency.QUORUM and owners % 2 == 0


class Verdict(enum.Enum):
    """The outcome of a write to one shard, based on the owners' responses."""

    PENDING = "pending"
    STORED = "stored"
    REFUSED = "refused"
    """No owner stored any points, so the request can and should be retried."""
    UNKNOWN = "unknown"
    """Too few owners acknowledged the write, but some have stored it or may have."""


class AckCount(msgspec.Struct):
    """Counts the owners' responses to a write to one shard.

    If ``hints_count`` is true, a durable hint counts as an acknowledgement, and the verdict remains pending until
    ``hints_written`` is set.
    """

    owners: int
    required: int
    hints_count: bool = False
    hints: int = 0
    hints_written: bool = False
    confirmed: int = 0
    refused: int = 0
    unknown: int = 0
    reasons: list[DSDBError] = msgspec.field(default_factory=list)
    older_version_stored: bool = False
    """True if an owner stored the points before the write was retried with a higher version."""
    remote_hint_counts: bool = False
    """True if a hint stored on a node without a replica counts as one acknowledgement of the write.

    The outcome of the write then remains pending until the hints have been written (``hints_written``).
    """
    has_remote_hint: bool = False
    """True if a hint is stored on a node that has no replica of the shard."""

    def restart(self) -> None:
        """Reset the acknowledgement count when the write is resent to every owner with a higher version."""
        self.older_version_stored = self.older_version_stored or self.confirmed > 0
        self.confirmed = 0

    def confirm(self) -> None:
        """Record that an owner has stored the points durably."""
        self.confirmed += 1

    def refuse(self, reason: DSDBError) -> None:
        """Record that an owner definitely did not store the points."""
        self.refused += 1
        self._add_reason(reason)

    def note_unknown(self, reason: DSDBError) -> None:
        """Record that an owner did not respond and may or may not have stored the points."""
        self.unknown += 1
        self._add_reason(reason)

    def _add_reason(self, reason: DSDBError) -> None:
        # Avoid a reference cycle (traceback, batch, this object) that would keep the batch in memory.
        self.reasons.append(reason.with_traceback(None))

    def verdict(self) -> Verdict:
        """Return the outcome of the write so far, which is PENDING if it is not yet decided."""
        if self.confirmed + (self.hints if self.hints_count else 0) + self.has_remote_hint >= self.required:
            return Verdict.STORED
        waits = (self.hints_count or self.remote_hint_counts) and not self.hints_written
        if self.confirmed + self.refused + self.unknown < self.owners or waits:
            return Verdict.PENDING
        return Verdict.REFUSED if self.refused == self.owners and not self.older_version_stored else Verdict.UNKNOWN

    def failure(self, shard_id: int) -> DSDBError:
        """Return the error for the client when the verdict is REFUSED or UNKNOWN.

        If all owners rejected the write with the same error class, such as DiskFull, the result has that class.
        """
        why = "; ".join(dict.fromkeys(reason.message for reason in self.reasons))
        if self.verdict() is not Verdict.REFUSED:
            return OutcomeUnknown(
                f"write not confirmed: {self.confirmed} of {self.required} required owners of shard {shard_id} "
                f"have the points ({why}); it is safe to retry"
            )
        first = type(self.reasons[0])
        same = all(type(reason) is first for reason in self.reasons)
        if same and issubclass(first, RequestError):
            return first(f"write failed: {why}")
        kind = first if same and first.http_status == ShardUnavailable.http_status else ShardUnavailable
        return kind(f"write failed: no owner of shard {shard_id} stored the points: {why}")


_NO_RETRY_PHRASES = {
    "partial write": "incomplete write",
    "points beyond retention policy": "points older than the retention policy",
    "field type conflict": "mismatched field type",
    "unable to parse": "cannot parse",
    "database not found": "no such database",
    "retention policy not found": "no such retention policy",
    "hinted handoff queue not empty": "hints are waiting to be delivered",
    "authorization failed": "not authorized",
    "username required": "a user must be specified",
    "user is required to write to database": "writing to the database requires a user",
    "user is not authorized to write to database": "the user may not write to the database",
}
"""Maps error phrases that stop clients from retrying a write to harmless synonyms.

Agents and client libraries treat an error that contains one of the keys as a permanent failure or as a success,
regardless of the HTTP status.
"""
_NO_RETRY_PATTERN = re.compile("|".join(map(re.escape, _NO_RETRY_PHRASES)))


def client_error(error: BaseException) -> DSDBError:
    """Convert a write failure to a client error: do not retry (4xx), nothing stored (503) or outcome unknown (504).

    An internal error becomes 504, because the points may have been stored. A node that is excluded from the cluster has
    stored nothing and returns 503. Retryable errors are reworded to avoid the phrases that make agents discard their
    points.
    """
    if isinstance(error, MembershipRejected):
        error = Unavailable(error.message)
    if not isinstance(error, DSDBError) or error.http_status == DSDBError.http_status:
        reason = error.message if isinstance(error, DSDBError) else "internal error; see the daemon log for details"
        error = OutcomeUnknown(f"{reason}; the points may have been stored, and it is safe to retry")
    if error.http_status < DSDBError.http_status:
        return error
    text = _NO_RETRY_PATTERN.sub(lambda found: _NO_RETRY_PHRASES[found[0]], error.message)
    return error if text == error.message else type(error)(text)


def timeout_message(shard_id: int, timeout_s: float, confirmed: int = 0, required: int = 1) -> str:
    """Return the error message for a write that timed out before enough owners acknowledged it."""
    return (
        f"timeout: {confirmed} of {required} required owners of shard {shard_id} confirmed within {timeout_s:g}s; "
        "the points may have been stored, and it is safe to retry"
    )


def combined_error(failures: Sequence[DSDBError], shards: int) -> DSDBError:
    """Combine the errors of a multi-shard write. The outcome is unknown if any shard may have stored points."""
    first = failures[0]
    stored_nothing = len(failures) == shards and all(isinstance(one, Unavailable | RequestError) for one in failures)
    if shards == 1 or stored_nothing:
        return first
    return OutcomeUnknown(
        f"write not confirmed: {len(failures)} of {shards} shards failed "
        f"({first.message.removesuffix('; it is safe to retry')}); "
        "it is safe to retry"
    )

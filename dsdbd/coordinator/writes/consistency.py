"""Consistency levels of writes, the counting of the owners' answers, and the error a client gets. Pure."""

from __future__ import annotations

import enum
import re
from collections.abc import Sequence

import msgspec

from dsdbd.errors import DSDBError, MembershipRefused, OutcomeUnknown, RequestError, ShardUnavailable, Unavailable


class Consistency(enum.Enum):
    """Owners that must have the points on stable storage before a write is acknowledged."""

    ANY = "any"
    ONE = "one"
    QUORUM = "quorum"
    ALL = "all"


def parse_consistency(text: str) -> Consistency | None:
    """The level that a request names, None where it names none. Raises RequestError as InfluxDB 1.x words it."""
    if not text:
        return None
    try:
        return Consistency(text.lower())
    except ValueError:
        raise RequestError("invalid consistency level") from None


def waits_for_all_owners(level: Consistency | None) -> bool:
    """Whether a write also waits for the other owners that are up, so that each of them shows it from then on.

    That is so where no level is named, or the lowest one. An owner that is down, fails or is slow does not delay it.
    """
    return level is None or level is Consistency.ANY


def required_acks(level: Consistency | None, owners: int) -> int:
    """Confirmations needed out of ``owners``; at ``any`` a hint for an owner is one, too."""
    match level:
        case Consistency.QUORUM:
            return owners // 2 + 1
        case Consistency.ALL:
            return owners
        case _:
            return 1


def remote_hint_counts(level: Consistency | None, owners: int) -> bool:
    """Whether a hint on a machine without a replica may confirm the write for one owner that is down.

    A majority of an even number of owners is one more than a quorum read needs to meet the write. So two copies, one of
    them down, still take writes at ``quorum``: the points are on two machines, and a quorum read finds them.
    """
    return level is Consistency.QUORUM and owners % 2 == 0


class Verdict(enum.Enum):
    """The outcome of a write to one shard, by the answers of its owners."""

    PENDING = "pending"
    STORED = "stored"
    REFUSED = "refused"
    """No owner stored anything; repeating the request is safe and needed."""
    UNKNOWN = "unknown"
    """Fewer than required confirmed, but some did or may have."""


class AckCount(msgspec.Struct):
    """Counts the owners' answers for one shard.

    ``hints_count``: a durable hint for an owner confirms the write as well, and the verdict waits for
    ``hints_written``.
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
    """An owner has the points, but with an earlier version than they have now."""
    remote_hint_counts: bool = False
    """A hint on a machine without a replica confirms for one owner; the verdict waits for it until ``hints_written``.
    """
    has_remote_hint: bool = False
    """Such a hint exists."""

    def restart(self) -> None:
        """Count again, because the points get a higher version: an owner that confirmed has to do so again."""
        self.older_version_stored = self.older_version_stored or self.confirmed > 0
        self.confirmed = 0

    def confirm(self) -> None:
        """One owner has the points on stable storage."""
        self.confirmed += 1

    def refuse(self, reason: DSDBError) -> None:
        """One owner certainly stored nothing."""
        self.refused += 1
        self._add_reason(reason)

    def note_unknown(self, reason: DSDBError) -> None:
        """One owner's answer is missing; it may have stored the points."""
        self.unknown += 1
        self._add_reason(reason)

    def _add_reason(self, reason: DSDBError) -> None:
        # The traceback refers to the batch, which refers to this count. That cycle would keep the batch in memory.
        self.reasons.append(reason.with_traceback(None))

    def verdict(self) -> Verdict:
        """The outcome as far as it is certain now."""
        if self.confirmed + (self.hints if self.hints_count else 0) + self.has_remote_hint >= self.required:
            return Verdict.STORED
        waits = (self.hints_count or self.remote_hint_counts) and not self.hints_written
        if self.confirmed + self.refused + self.unknown < self.owners or waits:
            return Verdict.PENDING
        return Verdict.REFUSED if self.refused == self.owners and not self.older_version_stored else Verdict.UNKNOWN

    def failure(self, shard_id: int) -> DSDBError:
        """The error for the client when the verdict is REFUSED or UNKNOWN.

        Owners that refuse for the same reason pass on its class: DiskFull stays DiskFull.
        """
        why = "; ".join(dict.fromkeys(reason.message for reason in self.reasons))
        if self.verdict() is not Verdict.REFUSED:
            return OutcomeUnknown(
                f"write not confirmed: {self.confirmed} of {self.required} owners of shard {shard_id} have the points, "
                f"writing them again is harmless: {why}"
            )
        first = type(self.reasons[0])
        same = all(type(reason) is first for reason in self.reasons)
        if same and issubclass(first, RequestError):
            return first(f"write failed: {why}")
        kind = first if same and first.http_status == ShardUnavailable.http_status else ShardUnavailable
        return kind(f"write failed: no owner of shard {shard_id} stored the points: {why}")


_FINAL_WORDS = {
    "partial write": "incomplete write",
    "points beyond retention policy": "points older than the retention policy",
    "field type conflict": "field of another type",
    "unable to parse": "cannot parse",
    "database not found": "no such database",
    "retention policy not found": "no such retention policy",
    "hinted handoff queue not empty": "hints wait to be delivered",
    "authorization failed": "not authorized",
    "username required": "a user is needed",
    "user is required to write to database": "writing to the database needs a user",
    "user is not authorized to write to database": "the user may not write to the database",
}
"""Words by which agents and client libraries take a write for refused for good, or for stored, whatever the status
says; each with others that mean the same to people."""
_ANY_FINAL_WORDS = re.compile("|".join(map(re.escape, _FINAL_WORDS)))


def client_error(error: BaseException) -> DSDBError:
    """The error a client gets for a write that failed: never retry (4xx), nothing stored (503), or unknown (504).

    A defect of this program says nothing of the points, so that it is the last. A node that may not take part in the
    cluster has stored nothing, but others may have. An error after which the client shall retry has no words by which
    agents drop their points.
    """
    if isinstance(error, MembershipRefused):
        error = Unavailable(error.message)
    if not isinstance(error, DSDBError) or error.http_status == DSDBError.http_status:
        reason = error.message if isinstance(error, DSDBError) else "internal error; the daemon's log has the details"
        error = OutcomeUnknown(f"{reason}; the points may be stored, writing them again is harmless")
    if error.http_status < DSDBError.http_status:
        return error
    text = _ANY_FINAL_WORDS.sub(lambda found: _FINAL_WORDS[found[0]], error.message)
    return error if text == error.message else type(error)(text)


def timeout_message(shard_id: int, timeout_s: float, confirmed: int = 0, required: int = 1) -> str:
    """The error text for a client when the owners have not answered in time."""
    return (
        f"timeout: {confirmed} of {required} owners of shard {shard_id} confirmed within {timeout_s:g}s; the points "
        "may be stored, writing them again is harmless"
    )


def combined_error(failures: Sequence[DSDBError], shards: int) -> DSDBError:
    """Return one error for a write to several shards. The outcome is unknown if any shard was or may be stored."""
    first = failures[0]
    stored_nothing = len(failures) == shards and all(isinstance(one, Unavailable | RequestError) for one in failures)
    if shards == 1 or stored_nothing:
        return first
    return OutcomeUnknown(
        f"write not confirmed: {len(failures)} of {shards} shards failed, writing the points again is harmless: "
        f"{first.message}"
    )

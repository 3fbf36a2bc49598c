"""The options of one query for the replicas it reads: consistency level and partial results. Pure."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING

import msgspec

from dsdbd.errors import RequestError

if TYPE_CHECKING:
    from collections.abc import Collection

_MOST_NAMED = 20


class ReadLevel(enum.Enum):
    """How many owners of a shard an answer rests on."""

    ONE = "one"
    """One owner, as it is."""
    QUORUM = "quorum"
    """One owner, after it has taken in the rows of a quorum of the owners."""
    ALL = "all"
    """One owner, after it has taken in the rows of all; for statements that write points again, not for clients."""


_LEVELS = {
    "": ReadLevel.ONE,
    "one": ReadLevel.ONE,
    "any": ReadLevel.ONE,
    "linearizable": ReadLevel.ONE,
    "quorum": ReadLevel.QUORUM,
}


def parse_read_level(text: str) -> ReadLevel:
    """The level that ``consistency`` of a query names. Raises RequestError."""
    found = _LEVELS.get(text.lower())
    if found is None:
        raise RequestError(f'invalid consistency level "{text}" of a query (use one, quorum or linearizable)')
    return found


class ReadOptions(msgspec.Struct):
    """One request's options, and which shards the present statement had to leave out."""

    level: ReadLevel = ReadLevel.ONE
    allows_partial: bool = False
    """Whether shards that no owner can read may be left out."""
    missing: dict[int, str] = msgspec.field(default_factory=dict)
    """Shards that were left out, with the reason."""
    answer_begun: bool = False
    """Whether the client has the begin of the answer, with the missing shards: no more may be left out."""
    complete: dict[tuple[int, int], frozenset[str] | None] = msgspec.field(default_factory=dict)
    """Measurements of which an owner has a quorum's rows of a shard, None for all, by (owner, shard id)."""
    warning: str = ""
    """Describes the values that the statement omits because of their type; empty if there are none."""

    def begin_statement(self) -> None:
        """Reset the notes for the next statement, which reads other shards and times."""
        self.missing = {}
        self.warning = ""
        self.complete = {}
        self.answer_begun = False

    def may_omit(self, shard_id: int) -> bool:
        """Whether the answer may leave out this shard."""
        return self.allows_partial and (not self.answer_begun or shard_id in self.missing)

    def quorum_text(self, owners: int) -> str:
        """Begin of the error for a shard of so many owners, which says how many of them the request needs."""
        if self.level is not ReadLevel.QUORUM or owners < 2:
            return ""
        return f"consistency=quorum needs {owners // 2 + 1} of its {owners} owners: "

    def needs_completion(self, owner: int, shard_id: int, measurements: frozenset[str] | None) -> bool:
        """Whether the owner has to take in the rows of others first, for a read of these measurements."""
        if self.level is ReadLevel.ONE:
            return False
        known = self.complete.get((owner, shard_id), frozenset())
        return known is not None and (measurements is None or not measurements <= known)

    def note_completed(self, owner: int, shard_ids: Collection[int], measurements: frozenset[str] | None) -> None:
        """The owner has a quorum's rows of these shards."""
        for shard_id in shard_ids:
            known = self.complete.get((owner, shard_id), frozenset())
            whole = measurements is None or known is None
            self.complete[owner, shard_id] = None if whole else (known or frozenset()) | (measurements or frozenset())

    def message(self) -> str:
        """Return the warning about missing shards and omitted values; empty if the result is complete."""
        if not self.missing:
            return self.warning
        named = ", ".join(map(str, sorted(self.missing)[:_MOST_NAMED]))
        more = len(self.missing) - _MOST_NAMED
        reason = next(iter(self.missing.values()))
        return (
            f"partial result: {len(self.missing)} shards could not be read: {named}"
            + (f" and {more} more" if more > 0 else "")
            + f" ({reason})"
            + (f"; {self.warning}" if self.warning else "")
        )

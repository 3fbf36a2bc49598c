"""Per-query read options: the consistency level, and whether stale or partial results are allowed. Performs no I/O."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from dsdbd.errors import STALE_RESULT, RequestError, ShardUnavailable
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.text.counts import quantity

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from dsdbd.meta.state import MetaState, RetentionPolicy

_MAX_LISTED_SHARDS = 20


class ReadLevel(enum.Enum):
    """The read consistency level, which determines how many replicas of a shard are consulted."""

    ONE = "one"
    """Read one replica. The replica is repaired first only if no replica is known to be up to date."""
    QUORUM = "quorum"
    """Read one replica after repairing it from a quorum of the owners."""


class SummaryUse(enum.Enum):
    """The read option ``downsampled``, which determines what a query reads in place of downsampled points."""

    ESTIMATES = "estimates"
    STORED = "stored"
    """Read the last point of each summary, or aggregate whole summaries."""
    EXACT = "exact"
    """Fail if the result would be an estimate."""


READ_PARAMETERS = ("consistency", "allow_stale", "partial", "prune", "downsampled")
"""The request parameters that every read route accepts."""
_LEVELS = {
    "": None,
    "any": None,
    "linearizable": None,
    "one": ReadLevel.ONE,
    "quorum": ReadLevel.QUORUM,
    "all": ReadLevel.QUORUM,  # Only deletes and other changes accept this level. Their lookups use a quorum.
}
_BOOLEANS = {"": None, "true": True, "false": False}


class StaleRead(ShardUnavailable):
    """Raised if the reachable replicas of a shard may be stale, and the read must not return a stale result."""


class ReadRange(NamedTuple):
    """The data that a read or a read repair covers: measurements (None for all) and an inclusive time range."""

    measurements: frozenset[str] | None = None
    min_ns: int = MIN_TIME_NS
    max_ns: int = MAX_TIME_NS

    def contains(self, other: ReadRange) -> bool:
        """Return whether this range covers all the measurements and timestamps of ``other``."""
        if other.min_ns < self.min_ns or other.max_ns > self.max_ns:
            return False
        return self.measurements is None or (other.measurements is not None and other.measurements <= self.measurements)


class ReadOptions(msgspec.Struct):
    """The read options of a request, and the shards that the current statement had to omit."""

    level: ReadLevel | None = ReadLevel.ONE
    """The consistency level, or None to use the level of each retention policy."""
    allows_partial: bool = False
    """Whether unavailable shards may be omitted from the result."""
    skips_slow_repair: bool = False
    """Whether a slow read repair may be skipped, so that the query may read a stale replica.

    If so, the caller must pass the warning from ``message`` on to the client, or accept stale data.
    """
    allows_stale: bool | None = None
    """Whether a stale replica may be read if it cannot be repaired. None allows it unless the result is stored.

    A quorum read always needs a majority, so True only lets it skip corrupt files that have no intact replica.
    """
    consistency: str = ""
    """The ``consistency`` parameter of the request in lowercase, which also applies to deletes."""
    lists_markers: bool = False
    """Whether SHOW FIELD KEYS includes marker fields, so that a client can copy them."""
    missing: dict[int, str] = msgspec.field(default_factory=dict)
    """Maps the ID of each omitted shard to the reason why it was omitted."""
    answer_begun: bool = False
    """Whether the response has started. Warnings are sent before the rows, so no more can be added after that."""
    stores_result: bool = False
    """Whether the statement is a SELECT INTO, which must never omit shards or skip a read repair."""
    repaired: dict[tuple[int, int], list[ReadRange]] = msgspec.field(default_factory=dict)
    """The measurements and time ranges that read repair has already covered, keyed by (owner, shard ID)."""
    unverified: str = ""
    """The reason why the result may lack acknowledged writes; empty if there is none."""
    outdated_metadata: str = ""
    """The reason why this node may not know the newest shards; empty if its metadata is current."""
    unconfirmed_nodes: int = 0
    """The number of data nodes that may have shards which this node does not know, because it has no leader."""
    has_synced_metadata: bool = False
    """Whether this request has already tried to obtain every committed metadata change."""
    missed_metadata: bool = False
    """Whether this node has found no leader since its last startup or outage."""
    warning: str = ""
    """A warning about values that were omitted from the result because of their type; empty if there are none."""
    downsampled: str = ""
    """A warning that downsampling has changed the result; empty if it has not."""
    watches_rewrites: bool = False
    """Whether ``RewriteGuard`` checks the reads. Deletes and schema changes exclude each other by other means."""
    first_index: int = 0
    """The metadata index at which the statement began to read, or 0 before that."""
    schema_change: str = ""
    """A warning that the statement has read rows during a schema change; empty if it has not."""
    omits_stale: bool = False
    """Whether the first ``missing`` shard, whose reason the warning quotes, was omitted because it may be stale."""
    prunes: bool = True
    """Whether shards that cannot hold the selected series are skipped."""
    is_estimate: bool = False
    """Whether any replica may be read as it is, without a repair or a warning."""
    replica_choice: int | None = None
    """The number that decides between equally suitable replicas. All reads of a request use the same replicas."""
    lacks_lost_points: bool = False
    """Whether the statement has read a replica with a lost or corrupt file, because no other replica was available."""
    dedup: str = ""
    """The ``dedup`` parameter, which applies only to Prometheus' APIs."""
    summaries: SummaryUse = SummaryUse.ESTIMATES
    """The ``downsampled`` parameter."""

    def replica_label(self, state: MetaState, database: str) -> str:
        """Return the label by which series are deduplicated, or an empty string. Raises RequestError."""
        label = lookups.database_options(state, database).replica_label
        if not label or self.dedup.lower() in ("false", "f", "0"):
            return ""
        if self.dedup.lower() not in ("", "true", "t", "1"):
            raise RequestError(f'invalid dedup "{self.dedup}" (use true or false)')
        return label

    def begin_statement(self, *, stores_result: bool) -> None:
        """Reset the per-statement state, because the next statement reads different shards and time ranges."""
        self.missing = {}
        self.warning = self.downsampled = self.schema_change = ""
        self.first_index = 0
        self.repaired = {}
        self.unverified = ""
        self.answer_begun = self.omits_stale = self.lacks_lost_points = False
        self.stores_result = stores_result

    def warn_of_downsampling(self, warning: str) -> None:
        """Add a warning about downsampled data. Raises ShardUnavailable if the response has started without one."""
        if self.answer_begun and not self.downsampled:
            raise ShardUnavailable(f"the response started before this warning could be added: {warning}")
        self.downsampled = self.downsampled or warning

    def may_omit(self, shard_id: int) -> bool:
        """Return True if the given shard may be omitted from the query result when it is unavailable."""
        return self.allows_partial and not self.stores_result and (not self.answer_begun or shard_id in self.missing)

    def may_skip_repair(self) -> bool:
        """Return whether a slow read repair may be skipped."""
        return self.skips_slow_repair and not self.stores_result and self.may_read_stale()

    def may_read_stale(self) -> bool:
        """Return whether a stale replica may be read: the request allows it, and it is not too late to warn."""
        is_allowed = not self.stores_result if self.allows_stale is None else self.allows_stale
        return is_allowed and (not self.answer_begun or bool(self.unverified))

    def needs_quorum(self, policy: RetentionPolicy) -> bool:
        """Return whether the shards of a retention policy are read at the level ``quorum``."""
        return policy.read_consistency == "quorum" if self.level is None else self.level is ReadLevel.QUORUM

    def quorum_text(self, policy: RetentionPolicy, owners: int) -> str:
        """Return the error prefix that states how many of a shard's ``owners`` a quorum read needs.

        The prefix is empty for other consistency levels and for unreplicated shards.
        """
        if not self.needs_quorum(policy) or owners < 2:
            return ""
        origin = f" (the READ CONSISTENCY of retention policy {policy.name})" if self.level is None else ""
        return f"consistency=quorum{origin} needs {owners // 2 + 1} of its {owners} owners: "

    def needs_repair(self, owner: int, shard_id: int, wanted: ReadRange) -> bool:
        """Return whether the given measurements and time range still need read repair on an owner's replica."""
        return not any(done.contains(wanted) for done in self.repaired.get((owner, shard_id), ()))

    def note_repaired(self, owner: int, shard_ids: Collection[int], done: ReadRange) -> None:
        """Record that read repair has covered the measurements and time range ``done`` on an owner's replicas."""
        for shard_id in shard_ids:
            self.repaired.setdefault((owner, shard_id), []).append(done)

    def message(self) -> str:
        """Return the warning about missing shards, stale replicas and omitted values; empty if there is none."""
        if not (self.unverified or self.missing or self.downsampled or self.schema_change):
            return self.warning
        retry = "" if self.lacks_lost_points else "retry, or "
        stale = self.unverified and f"{_stale_text(self.unverified)}; {retry}check the nodes with `dsdb status`"
        return "; ".join(
            filter(None, (stale, self.schema_change, self._missing_text(), self.warning, self.downsampled))
        )

    def accept_stale(self, policy: RetentionPolicy, reason: str) -> None:
        """Add the warning that the result may lack writes. Raises StaleRead if the request does not allow that."""
        is_strict = self.needs_quorum(policy) and not (self.allows_partial or self.allows_stale)
        if is_strict or not self.may_read_stale():
            raise self.stale_error(reason)
        self.unverified = self.unverified or reason

    def stale_error(self, reason: str) -> StaleRead:
        """Return the error for a result that must not be stale, given the reason why it may be."""
        if self.stores_result:
            return StaleRead(
                f"{_stale_text(reason)}; the statement was stopped, because its results could replace complete ones: "
                "check the nodes with `dsdb status`, and repeat it when the problem is resolved"
            )
        change = "use consistency=one and allow_stale=true" if self.consistency == "quorum" else "set allow_stale=true"
        advice = "retry the query" if self.answer_begun else f"{change} to accept such a result"
        return StaleRead(f"{_stale_text(reason)}; check the nodes with `dsdb status`, or {advice}")

    def _missing_text(self) -> str:
        if not self.missing:
            return ""
        named = ", ".join(map(str, sorted(self.missing)[:_MAX_LISTED_SHARDS]))
        more = len(self.missing) - _MAX_LISTED_SHARDS
        reason = next(iter(self.missing.values()))
        return (
            f"partial result: {quantity(len(self.missing), 'shard')} could not be read: {named}"
            + (f" and {more} more" if more > 0 else "")
            + f" ({reason})"
        )


def _stale_text(reason: str) -> str:
    return f"{STALE_RESULT}, because {reason}"


def parse_read_options(params: Mapping[str, str], *, can_warn: bool, is_query: bool = True) -> ReadOptions:
    """Return the read options in the parameters of a request. Raises RequestError.

    Args:
        params: The request parameters, of which ``READ_PARAMETERS`` are used.
        can_warn: Whether a warning reaches the client. Otherwise, the request must explicitly allow a stale result.
        is_query: False if the request has only statements that accept the consistency levels of writes.
    """
    if can_warn and params.keys().isdisjoint(READ_PARAMETERS):
        return ReadOptions(None, skips_slow_repair=True, watches_rewrites=True)
    consistency, stale = params.get("consistency", "").lower(), params.get("allow_stale", "").lower()
    if consistency not in _LEVELS or (consistency == "all" and is_query):
        raise RequestError(
            f'invalid consistency level "{params["consistency"]}" for a query (use one, quorum or linearizable)'
        )
    if stale not in _BOOLEANS:
        raise RequestError(f'invalid allow_stale "{params["allow_stale"]}" (use true or false)')
    if (prune := params.get("prune", "").lower()) not in _BOOLEANS:
        raise RequestError(f'invalid prune "{params["prune"]}" (use true or false)')
    try:
        summaries = SummaryUse(params.get("downsampled", "").lower() or "estimates")
    except ValueError:
        raise RequestError(f'invalid downsampled "{params["downsampled"]}" (use estimates, stored or exact)') from None
    level, allows_stale, is_partial = _LEVELS[consistency], _BOOLEANS[stale], params.get("partial") == "true"
    if allows_stale:
        if level is ReadLevel.QUORUM:
            raise RequestError(f"allow_stale contradicts the consistency level {consistency}; remove one of them")
        level = ReadLevel.ONE
    elif not (can_warn or is_partial):
        allows_stale = False
    return ReadOptions(
        level,
        is_partial,
        skips_slow_repair=True,
        allows_stale=allows_stale,
        consistency=consistency,
        watches_rewrites=True,
        prunes=prune != "false",
        dedup=params.get("dedup", ""),
        summaries=summaries,
    )

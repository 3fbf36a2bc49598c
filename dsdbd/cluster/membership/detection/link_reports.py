"""Detects broken links between running nodes from the reports in probe responses. This module performs no I/O.

Every node reports the peers that it cannot reach or holds hints for, and relays the reports of other nodes. A replica
thereby learns through any reachable node that a coordinator writes without it. A dead node makes no reports, so it
casts no doubt on other replicas, unless its last report shows that several of them missed its writes. A healthy cluster
sends no reports at all.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from dsdbd.cluster.membership.detection.peer_state import PROBE_PERIOD_S, WEDGED_S

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

LIFETIME_S = WEDGED_S
"""How long a report is valid. A running node renews its report with every probe response."""
_OUTLIVED_S = 2 * PROBE_PERIOD_S
"""How long after its last direct response a peer must respond to another node, to prove that it has not just died."""


class LinkReport(msgspec.Struct, frozen=True, omit_defaults=True):
    """The peers that miss the writes of the node ``origin``. All nodes are identified by UUID."""

    origin: str
    unreachable: tuple[str, ...] = ()
    owed: tuple[str, ...] = ()
    """The peers for which the origin has queued or lost hints."""
    is_unknown: bool = False
    """True if the origin runs a release without reports, so that this report only shows that it is running."""
    age_s: float = 0.0
    """The age when the report was sent. Unlike a timestamp, an age does not depend on the nodes' clocks."""


class LinkReports:
    """The newest report of each peer. Times are monotonic.

    In all methods, ``silent`` maps each peer that this node cannot reach to the time of its last response.
    """

    def __init__(self, own: str) -> None:
        self._own = own
        self._made_s: dict[str, float] = {}
        self._reports: dict[str, LinkReport] = {}
        """The reports that are not empty."""
        self.stranded: dict[str, frozenset[str]] = {}
        """Maps each node that stopped with hints for several unreachable peers to those peers."""

    def record(self, peer: str, reports: Sequence[LinkReport] | None, sent_s: float, now_s: float) -> None:
        """Record a peer's response to a probe sent at ``sent_s``. ``reports`` is None for an earlier release."""
        self._keep(LinkReport(peer, is_unknown=reports is None), now_s)
        for report in reports or ():
            # The round trip is added to the age, so that a report that travels in a circle still expires.
            made_s = sent_s - report.age_s
            if report.origin == peer:
                self._keep(report, now_s)
            elif report.origin != self._own and made_s > self._made_s.get(report.origin, now_s - LIFETIME_S):
                self._keep(report, made_s)

    def _keep(self, report: LinkReport, made_s: float) -> None:
        self._made_s[report.origin] = made_s
        self.stranded.pop(report.origin, None)
        if report.unreachable or report.owed or report.is_unknown:
            self._reports[report.origin] = report
        else:
            self._reports.pop(report.origin, None)

    def expire(self, now_s: float) -> None:
        """Discard the reports that have not been renewed."""
        for origin in [origin for origin, made_s in self._made_s.items() if now_s - made_s > LIFETIME_S]:
            del self._made_s[origin]
            report = self._reports.pop(origin, None)
            if report and len(peers := frozenset(report.unreachable).intersection(report.owed)) > 1:
                self.stranded[origin] = peers

    def to_relay(self, prober: str, now_s: float) -> list[LinkReport]:
        """Return the reports of both ends of each broken link. Reports that only name dead nodes are omitted."""
        if not self._reports:
            return []
        running = {self._own, prober, *self._made_s}
        origins: set[str] = set()
        for report in self._reports.values():
            if named := running.intersection(report.unreachable + report.owed):
                origins |= {report.origin, *named}
        return [
            replace(self._reports.get(origin) or LinkReport(origin), age_s=now_s - self._made_s[origin])
            for origin in origins - {self._own, prober}
        ]

    def bypassing(self, uuid: str, silent: Mapping[str, float]) -> set[str]:
        """Return the running peers whose writes the node ``uuid`` may be missing.

        An unreachable node counts before it has missed a write, because a read can follow faster than a report.
        """
        return {
            origin
            for origin, report in self._reports.items()
            if uuid in report.unreachable or uuid in report.owed or (report.is_unknown and self._runs(origin, silent))
        }

    def has_broken_link(self, silent: Mapping[str, float]) -> bool:
        """Return True if a link between this node and a running peer is broken in either direction."""
        is_named = any(self._own in report.unreachable for report in self._reports.values())
        return is_named or any(self._runs(peer, silent) for peer in silent)

    def link_ends(self) -> set[str]:
        """Return the nodes at both ends of the broken links that peers have reported."""
        return {
            end
            for origin, report in self._reports.items()
            for target in report.unreachable
            if target == self._own or target in self._made_s
            for end in (origin, target)
        }

    def has_other_broken_link(self, silent: Mapping[str, float]) -> bool:
        """Return True if a peer cannot reach another peer that responds to this node."""
        targets = (target for report in self._reports.values() for target in report.unreachable)
        return any(target in self._made_s and target not in silent for target in targets)

    def unreachable_from(self, uuid: str) -> tuple[str, ...] | None:
        """Return the nodes that a peer cannot reach, or None if that is unknown."""
        if uuid not in self._made_s or self.is_older_release(uuid):
            return None
        return self._reports[uuid].unreachable if uuid in self._reports else ()

    def is_older_release(self, uuid: str) -> bool:
        """Return True if a peer is known to neither make nor read reports."""
        return uuid in self._reports and self._reports[uuid].is_unknown

    def _runs(self, peer: str, silent: Mapping[str, float]) -> bool:
        """Return True if a peer does not respond to this node, but still responds to others."""
        return peer in silent and self._made_s.get(peer, float("-inf")) > silent[peer] + _OUTLIVED_S

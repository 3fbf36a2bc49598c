"""Metrics for the node's memory budget and its shares, the portions reserved for uses such as caches and requests."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.http.api.metrics.families import counter, gauge, gauges
from dsdbd.system.memory.memory_budget import Share

if TYPE_CHECKING:
    from collections.abc import Iterator

    from prometheus_client.core import Metric

    from dsdbd.system.memory.memory_budget import MemoryBudget


def memory_families(budget: MemoryBudget) -> Iterator[Metric]:
    """Yield the size and usage of the node's memory budget, in total and for each use, such as caches."""
    yield gauge("dsdb_memory_budget_bytes", "Memory budget of the node.", budget.total_bytes)
    yield gauge(
        "dsdb_memory_used_bytes",
        "Memory used by the daemon and its SQL workers that the kernel cannot reclaim.",
        budget.measured_bytes(),
    )
    limits = {share.value: budget.limit_bytes(share) for share in Share}
    yield gauges("dsdb_memory_share_limit_bytes", "Size of each share of the memory budget.", "share", limits)
    used = {share.value: budget.used_bytes(share) for share in Share}
    yield gauges(
        "dsdb_memory_share_used_bytes", "Estimated memory in use in each share of the memory budget.", "share", used
    )
    yield counter(
        "dsdb_memory_releases_total", "Times that memory pressure caused flushes and cache evictions.", budget.releases
    )
    yield counter(
        "dsdb_memory_rejections_total",
        "Writes and queries that were rejected because the memory budget was exhausted.",
        budget.rejections,
    )

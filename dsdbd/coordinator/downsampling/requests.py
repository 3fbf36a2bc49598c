"""The requests with which a node runs a step of downsampling on a shard owner."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

import msgspec

from dsdbd.meta.state import DownsamplingRule

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode

PATH = "/internal/downsample"
_TIMEOUT_S = 60.0
"""The maximum silence of an owner, which sends keep-alive bytes while it works."""
Step = Literal["inspect", "flush", "estimate", "summarize", "verify"]


class StepRequest(msgspec.Struct, frozen=True):
    """A step for a shard with raw points. ``interval_ns`` and ``rule`` apply only to ``estimate``."""

    step: Step
    shard: int
    metadata_index: int
    attempt: int = 0
    interval_ns: int = 0
    rule: DownsamplingRule | None = None


class StepResult(msgspec.Struct, frozen=True):
    """The result of a step.

    Attributes:
        idle_s: The time since the last write (``inspect``).
        size_ratio: The size of the summaries divided by the size of the raw points (``estimate``).
        digests: The digests of the raw points and of the summaries (``verify``).
        growth_bytes: The size of the new files minus the size of the raw files (``verify``).
    """

    idle_s: float = 0.0
    size_ratio: float | None = None
    digests: tuple[int, ...] = ()
    growth_bytes: int = 0


async def run_step(
    node: LocalNode, owner: int, step: Step, shard_id: int, *, attempt: int = 0, rule: DownsamplingRule | None = None
) -> StepResult:
    """Run a step on an owner, which may be this node. Raises DSDBError."""
    request = StepRequest(step, shard_id, node.metadata.state.index, attempt, rule.interval_ns if rule else 0, rule)
    return await node.ask(owner, PATH, request, StepResult, timeout_s=_TIMEOUT_S)

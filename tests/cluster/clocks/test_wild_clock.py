"""A node whose clock is over a day ahead of all peers rejects writes, as later writes would inherit the error."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from dsdbd.cluster.clocks.hybrid_logical_clock import NO_VERSION
from dsdbd.cluster.clocks.version_clock import VersionClock
from dsdbd.errors import Unavailable
from dsdbd.system.clock import SystemClock
from tests.helpers.lone_node import lone_node, state_of

DAY_S = 86_400.0


@dataclass
class Wall(SystemClock):
    """The system clock, with an adjustable wall clock offset."""

    ahead_s: float = 0.0

    def now_ns(self) -> int:
        return super().now_ns() + int(self.ahead_s * 1e9)


class Others:
    """A fake failure detector that supplies readings of the peers' clocks."""

    def __init__(self) -> None:
        self.looks: list[tuple[float, float]] = []

    def clock_readings(self) -> list[tuple[float, float]]:
        return self.looks

    def on_version(self, callback: Callable[[int], None]) -> None:
        pass


async def begin(tmp_path: Path) -> tuple[VersionClock, Wall, Others]:
    node: Any = lone_node(tmp_path, state_of())
    (tmp_path / "meta").mkdir(exist_ok=True)
    wall, others = Wall(), Others()
    node.config.meta.dir.mkdir(parents=True, exist_ok=True)
    node.clock = wall
    return VersionClock(node, others), wall, others


def test_clock_jump_blocks_versions_until_peers_agree(tmp_path: Path) -> None:
    async def act() -> None:
        clock, wall, others = await begin(tmp_path)
        others.looks = [(wall.monotonic_s(), 0.0)]
        before = await clock.next_reserved()
        assert clock.problems() == []
        wall.ahead_s = 100 * DAY_S
        assert clock.next() == NO_VERSION and not clock.is_reserved(clock.next())
        with pytest.raises(Unavailable, match="more than a day ahead of all reachable nodes"):
            await clock.next_reserved()
        assert "more than a day ahead" in clock.problems()[0]
        assert clock.last == before, "nothing has to follow it"
        others.looks = [(wall.monotonic_s(), -100 * DAY_S)]
        assert clock.next() == NO_VERSION, "they have been looked at, and it is this clock"
        wall.ahead_s = 0.0
        assert before < await clock.next_reserved() < wall.now_ns() + 10**9
        wall.ahead_s = 100 * DAY_S  # this host and its peers were suspended
        assert clock.next() == NO_VERSION
        others.looks = [(wall.monotonic_s(), 0.0)]
        assert await clock.next_reserved() > before + 99 * DAY_S * 1e9
        await clock.close()

    asyncio.run(act())


def test_startup_checks_clock_against_peers_if_there_are_any(tmp_path: Path) -> None:
    async def act() -> None:
        clock, wall, others = await begin(tmp_path)
        others.looks = [(wall.monotonic_s(), -2 * DAY_S), (wall.monotonic_s(), -3 * DAY_S)]
        assert clock.next() == NO_VERSION
        others.looks = []
        assert await clock.next_reserved() < NO_VERSION
        await clock.close()

    asyncio.run(act())


def test_future_versions_from_peers_are_adopted_without_warning(tmp_path: Path) -> None:
    async def act() -> None:
        clock, wall, _ = await begin(tmp_path)
        brought = (wall.now_ns() + int(3_600 * 1e9)) >> 10 << 10 | 3
        clock.observe(brought)
        assert await clock.next_reserved() > brought
        assert clock.problems() == []
        await clock.close()

    asyncio.run(act())

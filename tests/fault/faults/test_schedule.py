"""The schedule of faults depends on the seed alone."""

from __future__ import annotations

import random

from tests.fault.faults.schedule import KINDS, Fault, schedule


def test_schedule_is_deterministic_and_covers_all_kinds() -> None:
    def first(seed: int, count: int) -> list[Fault]:
        faults = schedule(seed)
        return [next(faults) for _ in range(count)]

    assert first(3, 100) == first(3, 100)
    assert first(3, 100) != first(4, 100)
    for seed in random.Random(1).sample(range(10_000), 20):
        assert {fault.kind for fault in first(seed, len(KINDS))} == set(KINDS)

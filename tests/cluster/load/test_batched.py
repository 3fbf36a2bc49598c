"""Batching a sequence yields every item once, in order."""

from __future__ import annotations

from dsdbd.cluster.load.batched import in_groups


def test_batches_contain_every_item_once() -> None:
    assert [list(some) for some in in_groups(range(7), 3)] == [[0, 1, 2], [3, 4, 5], [6]]

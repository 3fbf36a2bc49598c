"""Warnings about zones that cannot hold their share of replicas."""

from __future__ import annotations

import pytest

from dsdbd.coordinator.zone_shortages import nodes_without_zone, shortages
from tests.meta.placement.test_zones import cluster


@pytest.mark.parametrize(
    ("zones", "copies", "full", "found"),
    [
        ("aabbcc", 3, (), []),
        ("aabbcc", 3, (3,), []),
        ("aabbcc", 3, (3, 4), ["b"]),
        ("aabbcc", 2, (3, 4), []),
        ("aabbcc", 2, (3, 4, 5, 6), ["b", "c"]),
        ("aaab", 4, (), ["b"]),
        ("aab", 3, (), []),
        (["a", "", "b"], 3, (2,), []),
        (["", "", ""], 3, (2,), []),
    ],
)
def test_zone_without_capacity_is_reported(zones: str, copies: int, full: tuple[int, ...], found: list[str]) -> None:
    told = list(shortages(cluster(zones, 1, copies).state, full))
    assert [sentence.split()[1] for sentence in told] == found
    assert all("d.autogen" in sentence for sentence in told)


def test_message_includes_remedy() -> None:
    (told,) = shortages(cluster("aabbcc", 1, 3).state, (3, 4))
    assert told == (
        "zone b should hold 1 of the replicas of each shard of d.autogen, but only 0 of its 2 data nodes can accept "
        "replicas, so the replicas are concentrated in other zones; free disk space on data node 3, 4, or add a "
        "data node to the zone"
    )


def test_nodes_without_zone_are_reported_if_other_nodes_have_one() -> None:
    (told,) = nodes_without_zone(cluster(["a", "", "b"], 1, 3).state)
    assert told.startswith("data node 2 has no [cluster] zone")
    assert nodes_without_zone(cluster(["", ""], 1, 2).state) == []

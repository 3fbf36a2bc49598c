"""Idle connections are closed when there are too many."""

from __future__ import annotations

from dsdbd.system.network.idle_connections import IdleConnections


def test_address_with_most_connections_is_evicted_first() -> None:
    closed: list[str] = []
    silent = IdleConnections(4)
    for name in ("a1", "b1", "a2", "a3", "c1"):
        silent.add(name[0], name, lambda name=name: closed.append(name))
    assert (closed, len(silent)) == (["a1"], 4)
    silent.remove("a", "a2")
    silent.remove("a", "a1")
    assert len(silent) == 3
    while silent.evict_one():
        pass
    assert sorted(closed) == ["a1", "a3", "b1", "c1"]
    assert len(silent) == 0

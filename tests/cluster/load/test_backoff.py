"""Exponential backoff between retries."""

from __future__ import annotations

from dsdbd.cluster.load.backoff import Backoff


def test_backoff_doubles_up_to_maximum() -> None:
    backoff = Backoff(1.0, 30.0)
    assert [backoff.pause_s(failures) for failures in (1, 2, 3, 6, 10**6)] == [1.0, 2.0, 4.0, 30.0, 30.0]

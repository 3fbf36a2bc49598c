"""Node pauses: duration limits, formatting of the remaining time, and warnings about unreadable shards."""

from __future__ import annotations

import pytest

from dsdbd.errors import RequestError
from dsdbd.meta.state import Shard
from dsdbd.replication.transfer.pauses import pause_s, time_left, unreadable_shards_warning
from tests.helpers.lone_node import state_of


def test_pause_is_limited_to_one_week() -> None:
    assert (pause_s("4h"), pause_s("7d")) == (14_400, 7 * 86_400)
    for text in ("8d", "0s", "four", ""):
        with pytest.raises(RequestError, match=f'invalid pause duration "{text}": '):
            pause_s(text)


@pytest.mark.parametrize(
    ("seconds", "text"), [(0.2, "1s"), (59, "59s"), (60, "1m"), (61, "2m"), (14_399, "4h"), (12_001, "3h21m")]
)
def test_remaining_pause_is_formatted_compactly(seconds: float, text: str) -> None:
    assert time_left(seconds) == text


def test_warning_lists_shards_without_other_available_replica() -> None:
    state = state_of(Shard(1, (1,)), Shard(2, (1, 2)), Shard(3, (1, 2, 3)), Shard(4, (2, 3)))
    assert "shard 1 cannot be read:" in unreadable_shards_warning(state, 1, ())
    assert "shards 1, 2 cannot be read:" in unreadable_shards_warning(state, 1, (2,))
    assert unreadable_shards_warning(state, 3, ()) == ""

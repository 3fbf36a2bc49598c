"""Maintenance pauses, during which a node can be down without triggering re-replication, replacement or alerts.

The end time is stored in the metadata (``paused_until_ns``), so a pause expires automatically. This module performs no
I/O.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from dsdbd.config.values import format_duration, parse_duration
from dsdbd.errors import RequestError
from dsdbd.limits import MAX_PAUSE_S
from dsdbd.meta.refusals import named_shards
from dsdbd.meta.state import hosts, lookups

if TYPE_CHECKING:
    from collections.abc import Collection

    from dsdbd.meta.state import MetaState


def pause_s(text: str) -> float:
    """Parse and validate a pause duration, and return it in seconds. Raises RequestError."""
    try:
        seconds = parse_duration(text)
    except ValueError as error:
        raise RequestError(f'invalid pause duration "{text}": {error}') from None
    if not 0 < seconds <= MAX_PAUSE_S:
        raise RequestError(
            f'invalid pause duration "{text}": must be positive and at most {time_left(MAX_PAUSE_S)}, because '
            "hints are retained only for a limited time; drain or remove a node that will be down for longer"
        )
    return seconds


def time_left(seconds: float) -> str:
    """Format the remaining time of a pause for display, such as ``3h20m``."""
    if seconds < 60:
        return f"{math.ceil(seconds)}s"
    text = format_duration(60 * math.ceil(seconds / 60)).removesuffix("0s")
    return text.removesuffix("0m") if text.endswith("h0m") else text


def unreadable_shards_warning(state: MetaState, data_id: int, down: Collection[int]) -> str:
    """Return a warning about shards that are unreadable while a data node is down, or an empty string."""
    stopped = hosts.process_ids(state, data_id)
    found = [
        place.shard.id
        for place in lookups.all_shards(state)
        if not stopped.isdisjoint(place.shard.owners) and stopped.union(down).issuperset(place.shard.owners)
    ]
    if not found:
        return ""
    return f"while data node {data_id} is down, {named_shards(found)} cannot be read: no other owner is reachable"

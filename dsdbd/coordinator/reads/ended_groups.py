"""Lets a shard owner read a group that has ended early as the coordinator saw it when it chose the shards.

A coordinator that did not know of the end does not read the successor, and so needs the rows beyond the end.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from msgspec.structs import replace

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.meta.state.lookups import ShardPlace

_ENDED = re.compile(r"&ended=([0-9.]+)")


def ended_parameter(places: Iterable[ShardPlace]) -> str:
    """Return the part of a read's query string that lists the ended groups among its shards."""
    ids = {str(one.group.id) for one in places if one.group.original_end_ns is not None}
    return f"&ended={'.'.join(ids)}" if ids else ""


def as_chosen(places: Iterable[ShardPlace], parameters: str) -> list[ShardPlace]:
    """Return the shards, with the original time range for each ended group that the query string does not list."""
    listed = found[1].split(".") if (found := _ENDED.search(parameters)) else []
    return [
        one
        if one.group.original_end_ns is None or str(one.group.id) in listed
        else one._replace(group=replace(one.group, end_ns=one.group.original_end_ns, original_end_ns=None))
        for one in places
    ]

"""Divides a memory limit fairly among databases."""

from __future__ import annotations

from collections.abc import Mapping


def over_fair_share(used_bytes: Mapping[str, int], limit_bytes: float) -> set[str]:
    """Return the databases that have used up their share of a limit. There are none until the limit is reached.

    All databases have equal shares, and the part that one does not use is divided among the others.
    """
    names = sorted(used_bytes, key=used_bytes.__getitem__)
    for position, name in enumerate(names):
        if used_bytes[name] * (len(names) - position) >= limit_bytes:
            return set(names[position:])
        limit_bytes -= used_bytes[name]
    return set()

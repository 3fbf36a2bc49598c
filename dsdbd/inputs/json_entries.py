"""Rejects JSON with implausibly many entries for its size, because decoding it could hold the GIL for seconds."""

from __future__ import annotations

from dsdbd.errors import RequestError

_FREE_ENTRIES = 1_000


def check_entries(entries: int, min_bytes: int, body: bytes) -> None:
    """Raise RequestError if a JSON body has many entries and their average size is below ``min_bytes``."""
    if entries > _FREE_ENTRIES + len(body) // min_bytes:
        raise RequestError("the body has too many JSON entries for its size, so they cannot all be valid data points")

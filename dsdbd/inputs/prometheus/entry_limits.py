"""Limits the entries of a remote write request, whose cost would otherwise be out of proportion to its size."""

from __future__ import annotations

from dsdbd.errors import BodyTooLarge
from dsdbd.limits import MAX_REMOTE_WRITE_ENTRIES, MAX_REMOTE_WRITE_UNUSABLE

_MIN_PART_BYTES = 6
"""A real label takes at least eight bytes, and a sample with a timestamp after 1970 at least nine."""


def check_entries(size_bytes: int, series: int, symbols: int, parts: int = 0) -> None:
    """Raise BodyTooLarge if there are too many entries.

    In version 1.0, ``symbols`` counts the metadata. ``parts`` counts the labels, samples and histograms in the series.
    """
    for count, name in ((series, "series"), (symbols, "symbols or metadata entries")):
        if count > MAX_REMOTE_WRITE_ENTRIES:
            raise BodyTooLarge(
                f"nothing was stored: the request has {count} {name}, but the limit is {MAX_REMOTE_WRITE_ENTRIES}; "
                "send smaller batches"
            )
    if parts > max(MAX_REMOTE_WRITE_ENTRIES, size_bytes // _MIN_PART_BYTES):
        raise BodyTooLarge(
            f"nothing was stored: the request has {parts} labels and samples in {size_bytes} bytes, so most of them "
            "are empty; check how the sender encodes them"
        )


def check_unusable(count: int) -> None:
    """Raise BodyTooLarge if too many series of a request have been found to be empty or invalid."""
    if count > MAX_REMOTE_WRITE_UNUSABLE:
        raise BodyTooLarge(
            f"nothing was stored: more than {MAX_REMOTE_WRITE_UNUSABLE} series of the request are empty or invalid; "
            "send smaller batches to see the causes"
        )

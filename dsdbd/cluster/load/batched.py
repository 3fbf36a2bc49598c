"""Splits sequences into batches, like ``itertools.batched`` in Python 3.12. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

_Item = TypeVar("_Item")


def in_groups(items: Sequence[_Item], most: int) -> Iterator[Sequence[_Item]]:
    """Yield consecutive slices of a sequence with at most ``most`` items each."""
    for at in range(0, len(items), most):
        yield items[at : at + most]

"""Formats a count together with the singular or plural form of its noun."""

from __future__ import annotations


def quantity(number: int, noun: str) -> str:
    """Return a count with its noun, such as ``1 row`` or ``1200 rows``, without thousands separators."""
    return f"{number} {noun}{'' if number == 1 else 's'}"

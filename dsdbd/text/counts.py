"""Formats a count together with the singular or plural form of its noun."""

from __future__ import annotations


def plural(number: int, noun: str) -> str:
    """Return the singular ``noun`` if ``number`` is 1, and otherwise its plural."""
    return noun if number == 1 else f"{noun}s"


def quantity(number: int, noun: str) -> str:
    """Return a count with its noun, such as ``1 row`` or ``1200 rows``, without thousands separators."""
    return f"{number} {plural(number, noun)}"

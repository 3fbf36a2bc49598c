"""Parses and formats the sizes in statements, such as ``10GB`` and ``512MiB``."""

from __future__ import annotations

import re
from fractions import Fraction

_UNITS = {
    "TiB": 1 << 40,
    "TB": 10**12,
    "GiB": 1 << 30,
    "GB": 10**9,
    "MiB": 1 << 20,
    "MB": 10**6,
    "KiB": 1 << 10,
    "kB": 10**3,
    "B": 1,
}
_BY_LOWER_CASE = {name.lower(): unit for name, unit in _UNITS.items()}
_SIZE = re.compile(r"([0-9]{1,19}(?:\.[0-9]{1,9})?)([a-z]+)")


def parse_size(text: str) -> int | None:
    """Return the bytes of a number with a unit in any letter case, or None. A bare ``m`` would mean minutes."""
    found = _SIZE.fullmatch(text.lower())
    unit = _BY_LOWER_CASE.get(found[2]) if found else None
    return int(Fraction(found[1]) * unit) if found and unit else None


def size_literal(size_bytes: int) -> str:
    """Format a size exactly, with the largest unit that divides it."""
    return next(f"{size_bytes // unit}{name}" for name, unit in _UNITS.items() if size_bytes % unit == 0)

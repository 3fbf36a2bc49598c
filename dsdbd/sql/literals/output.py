"""Formats individual values as PostgreSQL prints them."""

from __future__ import annotations

import math

from dsdbd.sql.literals.intervals import SECOND_US


def interval_text(months: int, days: int, time_us: int) -> str:
    """Format an interval, for example as ``1 year 2 mons -3 days +04:05:06``."""
    years, months = int(months / 12), int(math.fmod(months, 12))
    words: list[str] = []
    for count, unit in ((years, "year"), (months, "mon"), (days, "day")):
        if count:
            sign = "+" if count > 0 and words and words[-1].startswith("-") else ""
            words.append(f"{sign}{count} {unit}{'' if count == 1 else 's'}")
    if time_us or not words:
        sign = "-" if time_us < 0 else "+" if words and words[-1].startswith("-") else ""
        seconds, fraction = divmod(abs(time_us), SECOND_US)
        part = f".{fraction:06}".rstrip("0") if fraction else ""
        words.append(f"{sign}{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}{part}")
    return " ".join(words)


def float_text(value: float) -> str:
    """Return the shortest string that round-trips to ``value``, using scientific notation from 1e15 up."""
    if not math.isfinite(value):
        return "NaN" if math.isnan(value) else "Infinity" if value > 0 else "-Infinity"
    text = repr(value)
    if "e" in text or abs(value) < 1e15:
        return text.removesuffix(".0")
    digits = text.lstrip("-").replace(".", "").rstrip("0")
    mantissa = digits[0] + (f".{digits[1:]}" if len(digits) > 1 else "")
    return f"{'-' if value < 0 else ''}{mantissa}e+15"

"""Finds the column with the times of a table by its name, in the words that people use for it. Pure."""

from __future__ import annotations

import re
from collections.abc import Sequence

_WORDS = (
    "time", "timestamp", "datetime", "dateandtime", "datetimeutc", "timeutc", "utctime", "utc", "date",
    "zeit", "zeitstempel", "zeitpunkt", "datumzeit", "datumuhrzeit", "datumundzeit", "datumunduhrzeit", "datum",
    "uhrzeit", "ts", "epoch", "unix", "unixtime", "unixtimestamp", "localtime", "lastchanged", "lastupdated",
    "createdat", "recordedat", "measuredat", "horodatage", "dateheure", "fecha", "fechahora", "hora", "tijd",
    "tijdstip", "dato", "tidspunkt", "czas", "dataora",
)  # fmt: skip
_CLOCKS = frozenset({"time", "zeit", "uhrzeit", "hora", "tijd", "heure", "clock", "czas", "localtime"})
_IN_BRACKETS = re.compile(r"[(\[][^()\[\]]*+[)\]]")


def _word(name: str) -> str:
    bare = _IN_BRACKETS.sub("", name) or name
    return "".join(char for char in bare.casefold() if char.isalnum())


def time_columns(names: Sequence[str], wanted: str = "") -> list[int]:
    """Columns that may have the time, the likeliest first. ``wanted``: the name that the user gave.

    A name counts without regard to case, blanks, signs and what stands in brackets: ``Date/Time (UTC)``.
    """
    if wanted:
        exact = [place for place, name in enumerate(names) if name == wanted]
        return exact or [place for place, name in enumerate(names) if name.casefold() == wanted.casefold()]
    words = [_word(name) for name in names]
    return [words.index(word) for word in _WORDS if word in words]


def is_clock(name: str) -> bool:
    """Whether a column may have the time of day, beside one with the date."""
    return _word(name) in _CLOCKS

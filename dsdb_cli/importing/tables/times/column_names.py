"""Recognizes the common names of date and time columns. This module performs no I/O."""

from __future__ import annotations

import re
from collections.abc import Sequence

_TIME_NAMES = (
    "time", "timestamp", "datetime", "dateandtime", "datetimeutc", "timeutc", "utctime", "utc", "date",
    "zeit", "zeitstempel", "zeitpunkt", "datumzeit", "datumuhrzeit", "datumundzeit", "datumunduhrzeit", "datum",
    "uhrzeit", "ts", "epoch", "unix", "unixtime", "unixtimestamp", "localtime", "lastchanged", "lastupdated",
    "createdat", "recordedat", "measuredat", "horodatage", "dateheure", "fecha", "fechahora", "hora", "tijd",
    "tijdstip", "dato", "tidspunkt", "czas", "dataora",
)  # fmt: skip
"""Common names of time columns, in order of likelihood."""
_TIME_WORD = re.compile(
    r"time(?!zone|s$|out|r$)|date|datum|zeit|tijd|fecha|epoch|yyyymm|^(?:dt|t|day|start|period|tag)$"
)
CLOCK_WORD = re.compile(
    r"time(?!zone)|zeit|tijd|heure|hora|clock|czas|hhmm|hrmn|^(?:start|begin|from|von|tid|ora)|^(?:[lpmce]st|gmt)$"
)
NUMERIC_CLOCK_WORD = re.compile(
    r"hhmm|hrmn|^(?:time)?(?:[lpmce]st|gmt|utc)$|^(?:start|begin|obs|acq|local)time$|timeofday"
)
MEASURED_TIME_WORD = re.compile(
    r"sun|moon|sonne|dawn|dusk|daylight|length|duration|dauer|elapsed|moving|total|pace|sleep|wake|peak|gust|high|max"
    r"|^min|min$|^low|low$|mintime|^(?:up|down|run|lap|bed|over|screen)time"
)
"""Matches the names of durations and of times that are observed values, which are not part of a row's timestamp."""
PART_NAMES = {
    "year": ("year", "yr", "yy", "yyyy", "jahr", "jaar", "annee", "année", "año", "ano", "anno"),
    "month": ("month", "mon", "mo", "mm", "monat", "maand", "mois", "mes", "mese"),
    "day": ("day", "dd", "dy", "da", "tag", "dag", "jour", "dia", "día", "giorno", "dayofmonth"),
    "day_of_year": ("doy", "dayofyear", "yday", "jday", "julianday"),
    "hour": ("hour", "hr", "hh", "hh24", "he", "hourending", "stunde", "std", "uur", "heure", "hora", "ora"),
    "minute": ("minute", "min", "mn", "mi", "mm"),
    "second": ("second", "sec", "ss", "sekunde"),
    "quarter": ("quarter", "qtr", "quartal"),
}
IDENTIFIER = re.compile(
    r"(?i:(?<![a-z])(?:id|no|nr|code|station|stn|sensor|channel|device|meter|site|register|serial|ean|node|phase)$"
    r"|(?:station|sensor|device|meter|site|node|serial)[ _]?(?:id|no|number)$|nummer$)|[a-z]I[dD]$"
)
"""Matches the names of columns that identify a series."""
_IN_BRACKETS = re.compile(r"[(\[][^()\[\]]*+[)\]]")
ZONE_NAMES = ("tz", "tzcd", "timezone", "zone", "zeitzone", "utcoffset", "timeoffset", "offset")


def name_word(name: str) -> str:
    """Normalize a column name: fold its case, and remove spaces, punctuation and bracketed text."""
    bare = _IN_BRACKETS.sub("", name) or name
    return "".join(char for char in bare.casefold() if char.isalnum())


def is_time_name(name: str) -> bool:
    """Return whether a name suggests that the column contains a time or a year."""
    word = name_word(name)
    return word in _TIME_NAMES or word in PART_NAMES["year"] or (len(word) < 40 and bool(_TIME_WORD.search(word)))


def named_time_columns(names: Sequence[str]) -> list[int]:
    """Return the columns whose names are commonly used for timestamps, most likely first."""
    words = [name_word(name) for name in names]
    return [words.index(word) for word in _TIME_NAMES if word in words]

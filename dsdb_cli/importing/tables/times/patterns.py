"""The recognized date and time formats, as regular expressions with named groups."""

from __future__ import annotations

import re
from typing import Any

import pyarrow.compute as pc

from dsdb_cli.importing.tables.arrays import matches, to_ascii

MONTHS = (
    "jan|jän|ene|gen", "feb|fév|fev", "mar|mär|mrz|mrt|maa", "apr|avr|abr", "may|mai|mei|mag|maj", "jun|juin|giu",
    "jul|juil|lug", "aug|aoû|aou|ago|agu", "sep|set", "oct|okt|ott|out", "nov", "dec|dez|déc|dic|des",
)  # fmt: skip
ZONE_HOURS = {
    "Z": 0, "UTC": 0, "GMT": 0, "UT": 0, "WET": 0, "WEST": 1, "CET": 1, "CEST": 2, "MEZ": 1, "MESZ": 2, "EET": 2,
    "EEST": 3, "EST": -5, "EDT": -4, "CDT": -5, "MST": -7, "MDT": -6, "PST": -8, "PDT": -7, "AKST": -9, "AKDT": -8,
    "HST": -10, "JST": 9, "KST": 9, "AEST": 10, "AEDT": 11, "AWST": 8, "NZST": 12, "NZDT": 13,
}  # fmt: skip
"""UTC offsets of unambiguous time zone abbreviations. CST, BST and IST are ambiguous and require -timezone."""
AMBIGUOUS_ZONES = {
    "CST": ("America/Chicago", "Asia/Shanghai"),
    "BST": ("Europe/London", "Asia/Dhaka"),
    "IST": ("Asia/Kolkata", "Europe/Dublin", "Asia/Jerusalem"),
    "AST": ("America/Halifax", "Asia/Riyadh"),
}

_LETTERS = r"A-Za-z\x{c0}-\x{1fff}\x{3040}-\x{d7ff}"
"""The blocks that contain letters. Arrow compiles a pattern on each call, which is slow for the exact Unicode class."""
_OFFSET = r"(?:UTC|GMT)? ?[+-]\d{1,2}(?::?\d\d)?"
ZONE = rf"{_OFFSET}|[Zz]|UTC|GMT|UT|[A-Z]{{2,3}}[TZ]"
_HALF = r"[AaPp]\.? ?[Mm]\.?"
_SECONDS = r"(?:[:.](?P<second>\d{1,2})(?:[.,:](?P<fraction>\d+))?)?"
_CLOCK = rf"(?:[Tt ,_:;-]+(?P<hour>\d{{1,2}})(?:[:.h](?P<minute>\d{{1,2}}){_SECONDS})?)?"
_COMPACT_CLOCK = r"(?P<hour>\d\d)(?::?(?P<minute>\d\d)(?::?(?P<second>\d\d)(?:[.,]?(?P<fraction>\d+))?)?)?"
_FULL_CLOCK = r"(?P<hour>\d{1,2}):(?P<minute>\d{1,2})" + _SECONDS
_END = rf" ?(?P<half>{_HALF})?(?: ?[Uu]hr| ?h)? ?(?P<zone>{ZONE})?$"
_MONTH_NAME = rf"(?P<month_name>(?i:{'|'.join(MONTHS)})[{_LETTERS}]*)\.?"
_WEEKDAY = rf"(?:[{_LETTERS}]{{2,10}}[.,]* +)?"
_DAY = r"(?P<day>\d{1,2})(?:st|nd|rd|th)?"
_YMD = r"(?P<year>\d{4})[-/.:_] ?(?P<month>\d{1,2})[-/.:_] ?(?P<day>\d{1,2})"

UNORDERED_DATE = r"^(?P<a>\d{1,2})(?P<separator>[-/.]) ?(?P<b>\d{1,2})[-/.] ?(?P<c>\d{4}|\d\d)"
UNORDERED = UNORDERED_DATE + _CLOCK + _END
"""Matches dates such as 01/02/26, whose order of day, month and year must be inferred from the whole column."""
COMPACT = rf"^(?P<year>(?:1[7-9]|2[01])\d\d)(?P<month>[01]\d)(?P<day>[0-3]\d)(?:[T _:-]?{_COMPACT_CLOCK})?"
COMPACT += _END
COMPACT_WITH_SHORT_YEAR = r"^(?P<year>\d\d)(?P<month>[01]\d)(?P<day>[0-3]\d)(?P<hour>\d\d)(?P<minute>\d\d)(?:[0-5]\d)?$"
YEAR_OR_MONTH = r"^(?P<year>(?:1[6-9]|2[0-2])\d\d)(?P<month>0[1-9]|1[0-2])?(?:\.0+)?$"
FORMATS = (
    rf"^{_YMD}[T _-](?P<hour>\d\d)[_-](?P<minute>\d\d)(?:[_-](?P<second>\d\d)(?:\.(?P<fraction>\d+))?)?{_END}",
    f"^{_YMD}{_CLOCK}{_END}",
    UNORDERED,
    COMPACT,
    f"^{_YMD}[T _]{_COMPACT_CLOCK}{_END}",
    rf"^{_WEEKDAY}{_DAY}[./ -]*{_MONTH_NAME}[,/ -]*(?P<year>\d{{4}}|\d\d){_CLOCK}{_END}",
    rf"^{_WEEKDAY}{_MONTH_NAME}[/ -]*{_DAY}[,/ -]+(?P<year>\d{{4}}|\d\d)(?:,? at)?{_CLOCK}{_END}",
    rf"^(?P<year>\d{{4}})[/ -]{_MONTH_NAME}(?:[/ -]{_DAY}{_CLOCK}{_END})?$",
    rf"^{_WEEKDAY}{_MONTH_NAME} +{_DAY} {_FULL_CLOCK}(?: (?P<zone>{ZONE}))? (?P<year>\d{{4}})$",
    rf"^{_MONTH_NAME}[,/ -]*(?P<year>\d{{4}})$",
    r"^(?P<year>\d{4})(?:[-/]|-?[Mm])(?P<month>\d{1,2})$",
    r"^(?P<month>\d{1,2})[-/](?P<year>\d{4})$",
    r"^(?P<year>\d{4})[ -]?[Qq](?P<quarter>[1-4])$",
    rf"^(?P<year>\d{{4}})-(?P<day_of_year>\d{{3}}){_CLOCK}{_END}",
)
UNIX_TIME = r"^1\d{9}(?:\d{3}){0,3}(?:\.\d+)?$"
CLOCK_ONLY = rf"^\d{{1,2}}:\d{{1,2}}(?::\d{{1,2}}(?:[.,:]\d+)?)? ?(?:{_HALF}|[Uu]hr)? ?(?:{ZONE})?(?: ?[-–] ?\d.*)?$"
HOUR_RANGE = "^(?:{}|23 ?[-–] ?00?) ?h?$".format("|".join(f"0?{hour} ?[-–] ?0?{hour + 1}" for hour in range(24)))
_INTERVAL_END = r"(?:(?: +[-–] +\d|/\d{4}-).*:\d\d.*|/P[\dYMWDTHS.]+)"
INTERVAL = rf"^(.*?\d:\d\d(?:\.\d+)?(?: ?{_HALF})?(?: ?(?:{ZONE}))?){_INTERVAL_END}$"
INTERVAL_OR_OFFSET = r" (?P<hour>\d\d?):(?P<minute>\d\d) ?-(?P<end_hour>\d\d?):(?P<end_minute>\d\d)$"
_WEEKDAY_PREFIX = rf"^[{_LETTERS}]{{2,10}}[.,]* +(\d+[-/.]\d+[-/.]\d)"
_ZONE_COMMENT = rf"([+-]\d\d:?\d\d|Z) ?(?:[A-Z]{{3,4}}|[+-]\d\d|\[\S+\]|\([{_LETTERS} ]+\))$"
_LOCAL_FORMS = {
    r"(\d{4}) ?[年년] ?(\d+) ?[月월] ?(\d+) ?[日일] ?": r"\1-\2-\3 ",
    r"(\d{4}) ?[年년] ?(\d+) ?[月월]$": r"\1-\2",
    r"(?:上午|午前|오전) ?([\d:.]+)$|(\d) (?:vorm|dop)\.$": r"\1\2 AM",
    r"(?:下午|午後|오후) ?([\d:.]+)$|(\d) (?:nachm|odp)\.$": r"\1\2 PM",
}

_DIRECTIVES = {
    "Y": r"(?P<year>\d{4})", "y": r"(?P<year>\d\d)", "m": r"(?P<month>\d{1,2})", "d": r"(?P<day>\d{1,2})",
    "e": r" ?(?P<day>\d{1,2})", "j": r"(?P<day_of_year>\d{1,3})", "b": _MONTH_NAME, "B": _MONTH_NAME, "a": r"\pL+",
    "A": r"\pL+", "H": r"(?P<hour>\d{1,2})", "I": r"(?P<hour>\d{1,2})", "M": r"(?P<minute>\d{1,2})",
    "S": r"(?P<second>\d{1,2})", "f": r"(?P<fraction>\d+)", "p": f"(?P<half>{_HALF})", "z": f"(?P<zone>{ZONE})",
    "Z": f"(?P<zone>{ZONE})", "q": r"(?P<quarter>[1-4])", "V": r"(?P<week>\d{1,2})", "%": "%",
}  # fmt: skip
_CLOCKS = {
    "%H:%M-%H:%M": r"(?P<hour>\d{1,2}):(?P<minute>\d{1,2}) ?-\d{1,2}:\d\d",
    "%H%M-%H%M": r"(?P<hour>\d\d)(?P<minute>\d\d)-\d{4}",
    "%H-%H": r"(?P<hour>\d{1,2}) ?- ?\d{1,2}",
    "%Hh-%Hh": r"(?P<hour>\d{1,2})h ?- ?\d{1,2}h",
    " %H%M": r" +(?P<hour>\d{0,2}?)(?P<minute>\d{1,2})",
    " %H%M%S": r" +(?P<hour>\d{0,2}?)(?P<minute>\d{0,2}?)(?P<second>\d{1,2})",
}
"""The parts of formats that stand for an interval, or for a number that may have lost its leading zeros."""


def date_format(date: str, order: str) -> str:
    """Return the ``strptime`` format of a recognized date. ``order`` applies if the date does not show its own."""
    if date.isdecimal():
        return "%Y%m%d"
    year = "Y" if re.search(r"\d{4}", date) else "y"
    order = "year-first" if re.match(r"\d{4}", date) else order
    letters = {"day-first": f"dm{year}", "month-first": f"md{year}", "year-first": f"{year}md"}[order]
    date, names = re.subn(r"[^\W\d]{3,}", "%b", date)
    remaining = list("Yj" if re.fullmatch(r"\d{4}\D\d{1,3}", date) else letters.replace("m", "" if names else "m"))
    return re.sub(r"\d+", lambda _: f"%{remaining.pop(0)}", date, count=len(remaining))


def format_pattern(time_format: str) -> str:
    """Translate a ``strptime`` format into a regular expression.

    Raises ValueError with a description of the valid formats if the format is not supported.
    """
    parts = []
    tokens = "".join(f"{clock}(?= |$)|" for clock in _CLOCKS) + r"%.?|\s+|."
    for token in re.findall(tokens, time_format.replace("%F", "%Y-%m-%d").replace("%T", "%H:%M:%S")):
        known = _CLOCKS.get(token) or (_DIRECTIVES.get(token[1:]) if token[0] == "%" else None)
        if token.startswith("%") and not known:
            raise ValueError(f"only the directives {' '.join(f'%{letter}' for letter in _DIRECTIVES)}")
        parts.append(known or (" +" if token.isspace() else re.escape(token)))
    pattern = f"^{''.join(parts)}$"
    if pattern.count("?P<year>") == 2:  # The second date ends an interval.
        pattern = re.sub(r"\?P<\w+>", lambda name: "?:" if name[0] in name.string[: name.start()] else name[0], pattern)
    groups = re.findall(r"\?P<(\w+)>", pattern)
    if "year" not in groups or len(set(groups)) < len(groups):
        raise ValueError("excel, year, or a format with %Y or %y in which no directive occurs twice")
    if {"week", "quarter"} & set(groups) and len({"week", "quarter", "month", "month_name", "day"} & set(groups)) > 1:
        raise ValueError("a format in which %q or %V is the only part of the date besides the year")
    return pattern


def simplified(cells: Any) -> Any:
    """Remove irrelevant parts of timestamps: weekdays, extra spaces, zone names after offsets, and interval ends."""
    cells = pc.replace_substring_regex(to_ascii(cells), r"\s+", " ")
    if matches(cells, r"[年년午오]|\.$").any():
        for pattern, replacement in _LOCAL_FORMS.items():
            cells = pc.utf8_rtrim_whitespace(pc.replace_substring_regex(cells, pattern, replacement))
    for pattern in (_WEEKDAY_PREFIX, _ZONE_COMMENT, INTERVAL):
        cells = pc.replace_substring_regex(cells, pattern, r"\1")
    return cells


def are_dates(cells: Any) -> Any:
    """Return a mask of the cells that have a recognized date format."""
    return matches(simplified(cells), _ANY_FORMAT)


_ANY_FORMAT = "|".join(re.sub(r"\?P<\w+>", "?:", pattern) for pattern in FORMATS)

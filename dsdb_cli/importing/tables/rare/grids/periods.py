"""Reads the part of a time that a heading or a row label contains. This module performs no I/O."""

from __future__ import annotations

import re
import unicodedata
from functools import lru_cache
from typing import NamedTuple

from dsdb_cli.importing.tables.cells.layout import is_value
from dsdb_cli.importing.tables.times.columns import MIDNIGHT
from dsdb_cli.importing.tables.times.patterns import HOUR_RANGE

DAY_S = 86_400
YEAR_AS_DATE = re.compile(r"\d{4}-(?:01-01|12-31)")
# A label such as "Marketing" starts like a month, so only whole names and their abbreviations count.
_MONTHS = (
    "january januari janner janvier enero gennaio janeiro styczen leden tammikuu ianuarie январь",
    "february februarie fevrier febrero febbraio fevereiro luty unor helmikuu февраль",
    "mar march marz maerz mrz mars marzo marco maart mrt marts maret marzec brezen maaliskuu martie marcius март",
    "aprile avril abril kwiecien duben huhtikuu aprilie aprilis апрель",
    "mayo maio maggio mei majus kveten toukokuu май",
    "june junio juin giugno junho czerwiec cerven kesakuu iunie junius июнь",
    "july julio juillet luglio julho lipiec cervenec heinakuu iulie julius июль",
    "augustus augusti aout agosto agustus sierpien srpen elokuu augusztus август",
    "september septembre septiembre setiembre settembre setembro wrzesien zari syyskuu septembrie szeptember сентябрь",
    "october oktober octobre octubre ottobre outubro pazdziernik rijen lokakuu octombrie октябрь",
    "november novembre noviembre novembro listopad marraskuu noiembrie ноябрь",
    "december dezember decembre diciembre dicembre dezembro desember grudzien prosinec joulukuu decembrie декабрь",
)
_MARKS = r"(?:[ ,]*(?:\(?[\da-z]\)|[*†]|\[[\w ]+\]|\(?(?:[aefpr]|est|prov|prel)\.?\)?))*"
"""Matches footnote marks. Superscripts lose their formatting in a workbook, as in "20171)"."""
_YEAR = r"(1[6-9]\d\d|2[01]\d\d)"
_QUARTER = r"(?:q|t|k|qtr|quarter|quartal|trim|trimestre|kw|kwartaal|kvartal|triwulan)\.?"
_ORDINAL = r"([1-4]|i{1,3}|iv)(?:st|nd|rd|th|er|[eo.])?"
_CLOCK = r"(\d\d?)(?:[:h](\d\d)(?::(\d\d))?|(?= ?[ap]m| uhr)) ?([ap]m)?(?: ?uhr| ?h)?"
_ENERGY = r"(?:[ _(\[]*[km]wh?[ _)\]]*)?"
_NUMBERED = (
    r"(?:h|he|hh|hr|hour|hour ending|hora|heure|ora|stunde|uur|p|sp|period|interval|kwh|d|day|dia|tag|value)?"
    r"[ _]?(\d{1,3})(?:\.0?| ?h)?"
)
_NUMERIC_DATE = r"(?:19|20)\d\d[01]\d[0-3]\d|\d{1,4}\.\d\d?\.\d{1,4}"
_ROMAN = {"i": 1, "ii": 2, "iii": 3, "iv": 4}
_TOTAL = re.compile(
    r"\b(?:tota+l\w*|sum|summe|suma|somme|gesamt|insgesamt|ann|an+ual|annuel|year|jahr|average|avg|mean|median|mittel"
    r"|\w*durchschnitt|promedio|media|moyenne|gemiddelde|tahunan|m(?:in|ax)(?:imum)?)\b"
)


class Period(NamedTuple):
    """A part of a time.

    ``kind`` is ``year``, ``month``, ``quarter`` (with its first month), ``clock`` (in seconds), ``number`` (whose
    meaning depends on the table), ``date`` (with ``text``), or empty for any other cell.
    """

    kind: str = ""
    number: int = 0
    text: str = ""


@lru_cache(maxsize=4096)
def period(cell: str) -> Period:
    """Return the part of a time that a cell contains."""
    text = _folded(cell[:80])
    if found := re.fullmatch(rf"(?:[xyf]|yr|year)?[ _]?{_YEAR}(?:\.0|年)?{_MARKS}", text):
        return Period("year", int(found[1]))
    if found := re.fullmatch(_NUMBERED, text):
        return Period("number", int(found[1]))
    if re.fullmatch(r"-?\d{0,7}(?:[.,]\d+)?", text):
        return Period()
    if (found := re.fullmatch(rf"{_ENERGY}{_CLOCK}(?: ?(?:[-–]|to|bis) ?{_CLOCK})?{_ENERGY}", text)) and (
        found[4] or not found[8]
    ):
        hour = int(found[1]) % 12 + 12 * (found[4] == "pm") if found[4] else int(found[1])
        seconds = 3_600 * hour + 60 * int(found[2] or 0) + int(found[3] or 0)
        return Period("clock", seconds) if seconds <= DAY_S else Period()
    if re.match(HOUR_RANGE, text):
        return Period("clock", 3_600 * int(re.split(r"\D", text)[0]))
    return _part_of_year(text) or _date(re.sub(MIDNIGHT, "", cell), text)


def is_total(label: str) -> bool:
    """Return whether a label names an aggregate of other rows or columns."""
    return bool(_TOTAL.search(_folded(label).replace("_", " ")))


def has_year(label: str) -> bool:
    """Return whether a label contains a year."""
    return bool(re.search(rf"(?<!\d){_YEAR}", label))


def has_short_year(cell: str) -> bool:
    """Return whether a cell is a month with two digits, such as Jan-24, which can be a year or a day."""
    return bool(re.fullmatch(r"[^\W\d]{3,9}[- /]\d\d", cell) and _part_of_year(_folded(cell[:-3])))


def month_and_day(cell: str) -> tuple[int, int] | None:
    """Return the month and the day of a label such as "15 Jan", "Jan 15" or "15.01.", or None."""
    found = re.fullmatch(r"(\d\d?)(?:[-. /]+(\D+)|\.(\d\d?)\.)|(\D+)[- /](\d\d?)", cell)
    if not found or (month := period(found[2] or found[4] or f"M{found[3]}")).kind != "month":
        return None
    return (month.number, day) if 1 <= (day := int(found[1] or found[5])) <= 31 else None


def _part_of_year(text: str) -> Period | None:
    if found := re.fullmatch(r"m(0?[1-9]|1[0-2])|(0?[1-9]|1[0-2])[月월]", text):
        return Period("month", int(found[1] or found[2]))
    if found := re.fullmatch(rf"(?:{_QUARTER} ?{_ORDINAL}|{_ORDINAL} ?{_QUARTER}){_MARKS}", text):
        number = found[1] or found[2]
        return Period("quarter", 3 * (_ROMAN.get(number) or int(number)) - 2)
    if found := re.fullmatch(rf"([^\W\d]{{3,}}+)\.?{_MARKS}", text):
        for word in (f" {found[1]} ", f" {found[1]}"):
            if len(months := [month for month, names in enumerate(_FOLDED_MONTHS, 1) if word in names]) == 1:
                return Period("month", months[0])
    return None


def _date(cell: str, text: str) -> Period:
    found = re.fullmatch(rf"{_YEAR}[-/ _]*(.+)|(.+?)[-/ _]*{_YEAR}{_MARKS}", text)
    if found and (part := _part_of_year(found[2] or found[3])):
        year = found[1] or found[4]
        return Period(
            "date", 0, f"{year}-{part.number:02}" if part.kind == "month" else f"{year}Q{part.number // 3 + 1}"
        )
    is_date = (
        bool(re.fullmatch(_NUMERIC_DATE, cell)) if re.fullmatch(r"[-+−]?[\d.,]+(?:e.*)?", text) else is_value(cell)
    )
    return Period("date", 0, cell) if is_date or has_short_year(cell) else Period()


def _folded(cell: str) -> str:
    letters = unicodedata.normalize("NFD", " ".join(re.sub("[¹²³⁴-⁹⁾]", "*", cell).lower().split()))
    return unicodedata.normalize("NFKC", re.sub("[\u0300-\u036f]", "", letters))


_FOLDED_MONTHS = [f" {_folded(names)} " for names in _MONTHS]

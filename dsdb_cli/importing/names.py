"""Checks that the names in an InfluxDB source can be imported unchanged, and describes those that cannot.

Points are sent as line protocol, which cannot represent every name that InfluxDB can store. For example, a backslash at
the end of a tag value would escape the following separator, and a measurement that starts with ``#`` is a comment.
"""

from __future__ import annotations

import re
from itertools import chain

from dsdb_cli.importing.lines import each_line
from dsdb_cli.importing.source import Note
from dsdbd.model.line_protocol.grammar import LineProblem, ScannedPoint, scan_point
from dsdbd.model.line_protocol.writer import escaped_field_key
from dsdbd.model.series import Series

_UNUSUAL = re.compile(r"[\\\n\r\t\0]|\A[#\ufeff]")
"""Matches every name that a line protocol parser might misread."""
_CAUSE = "cannot be written as line protocol, so its values are not copied"


class Recoded(str):
    """A string that was not valid UTF-8. ``shown`` has U+FFFD for each invalid byte, as InfluxDB displays it."""

    __slots__ = ("shown",)
    shown: str


def text_of(raw: bytes) -> str:
    """Decode bytes as UTF-8, falling back to Windows-1252, which Windows scripts commonly write."""
    try:
        return raw.decode()
    except UnicodeDecodeError:
        pass
    try:
        text = Recoded(raw.decode("cp1252"))
    except UnicodeDecodeError:
        text = Recoded(raw.decode("latin-1"))
    text.shown = re.sub("[\udc80-\udcff]", "\ufffd", raw.decode(errors="surrogateescape"))
    return text


def recoding_note(example: str) -> Note:
    """Return the message that tells the user that some imported text was converted to UTF-8."""
    return Note(f'Names or strings that are not valid UTF-8 were read as Windows-1252, such as "{example[:80]}".')


def field_problem(name: str) -> str:
    """Return why a field key cannot be imported as line protocol, or an empty string if it can."""
    if not _UNUSUAL.search(name):
        return ""
    point = _parsed(f"m {escaped_field_key(name)}=1")
    return "" if point and point.cells == [(name, 1.0)] else f'the field key "{name}" {_CAUSE}'


def series_problem(series: Series) -> str:
    """Return why a series' measurement name or tags cannot be imported as line protocol, or an empty string."""
    if _survives(series):
        return ""
    if not _survives(Series(series.measurement, ())):
        return f'the measurement name "{series.measurement}" {_CAUSE}'
    key, value = next((tag for tag in series.tags if not _survives(Series("m", (tag,)))), series.tags[0])
    return f'the series with the tag "{key}" = "{value}" {_CAUSE}'


def _survives(series: Series) -> bool:
    if not _UNUSUAL.search("".join(chain((series.measurement,), *series.tags))):
        return True
    point = _parsed(f"{series.key().decode()} v=1")
    return point is not None and point.series == series


def _parsed(line: str) -> ScannedPoint | None:
    """Parse a line as the server would. Return None unless it contains exactly one valid point."""
    if line.startswith(("#", "\ufeff")) or [found.text for found in each_line(f"{line}\n".encode())] != [line.encode()]:
        return None
    try:
        return scan_point(line)
    except LineProblem:
        return None

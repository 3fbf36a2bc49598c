"""Converts the series and field keys in TSM files to the names that InfluxDB displays, and those to line protocol."""

from __future__ import annotations

import re
from typing import NamedTuple

from dsdb_cli.importing.names import field_problem, series_problem, text_of
from dsdbd.errors import CorruptData
from dsdbd.model.line_protocol.writer import escaped_field_key
from dsdbd.model.series import Series, parse_key

_UNUSUAL = re.compile(rb"\\(?! )|[\n\r\t\0]|\A#")
"""Matches every TSM series key that may not be usable as line protocol as it is. Escaped spaces need no change."""
_SEPARATORS = re.compile(rb"((?<!\\)[,=])")


class Name(NamedTuple):
    """A series key or field key converted to line protocol.

    ``plain`` is the unescaped measurement or field name. ``problem`` is the reason why the key cannot be imported, if
    any. ``recoded`` is the converted name if the original was not valid UTF-8.
    """

    text: bytes
    plain: str
    problem: str = ""
    recoded: str = ""


def series_name(key: bytes) -> Name:
    """Convert a TSM series key, which is stored escaped, to line protocol."""
    try:
        text, recoded = key.decode(), ""
    except UnicodeDecodeError:
        text = recoded = "".join(map(text_of, _SEPARATORS.split(key)))
    if not _UNUSUAL.search(key):
        return Name(text.encode(), text.partition(",")[0].replace("\\ ", " "), "", recoded)
    try:
        measurement, tags = parse_key(text.encode())
    except CorruptData:
        return Name(b"", "", f'the series key "{text}" is not valid line protocol, so its values are not copied')
    # Unlike DSDB, InfluxDB also removes a backslash before these characters from a measurement name.
    series = Series(measurement.replace('\\"', '"').replace("\\=", "="), tags)
    return Name(series.key(), series.measurement, series_problem(series), recoded)


def field_name(key: bytes) -> Name:
    """Convert a TSM field key, which is stored unescaped, to line protocol."""
    name = text_of(key)
    return Name(
        escaped_field_key(name).encode() + b"=", name, field_problem(name), "" if name.encode() == key else name
    )

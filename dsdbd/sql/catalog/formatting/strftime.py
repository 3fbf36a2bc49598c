"""``to_char`` with ``strftime`` patterns such as ``%Y``, which can be mixed with the common PostgreSQL patterns."""

from __future__ import annotations

import re
import threading
from typing import Any

import duckdb
import pyarrow as pa

from dsdbd.sql.catalog.formatting.templates import FormatError
from dsdbd.sql.catalog.names import string_literal

_EQUIVALENTS = {
    "YYYY": "%Y", "YY": "%y", "HH24": "%H", "HH12": "%I", "HH": "%I", "AM": "%p", "PM": "%p", "MI": "%M", "MS": "%g",
    "US": "%f", "SS": "%S", "Month": "%B", "Mon": "%b", "MM": "%m", "DDD": "%j", "DD": "%d", "Day": "%A", "Dy": "%a",
    "IYYY": "%G", "IW": "%V", "TZ": "%Z",
}  # fmt: skip
_WORD = re.compile("|".join(sorted(_EQUIVALENTS, key=len, reverse=True)))
_QUOTED = re.compile(r'"[^"]*"')
_PATTERN = re.compile(rf"%(?!{_WORD.pattern})(?:-[dmyHIMSj]|[aAwudbBhmyYGHIpMSnfgzZjUWVcxXT])")


def is_strftime_format(template: str, kind: Any) -> bool:
    """Return whether the format for an Arrow type has a ``strftime`` pattern. ``DD%MM`` and ``"%d"`` have none."""
    is_moment = pa.types.is_timestamp(kind) or pa.types.is_date(kind)
    return is_moment and "%" in template and _PATTERN.search(_QUOTED.sub(" ", template)) is not None


class Strftime:
    """Formats columns with DuckDB's ``strftime`` while a statement is running on the given connection.

    A macro cannot choose between both kinds of formats, because DuckDB validates the branch that is not taken.
    """

    def __init__(self, connection: Any) -> None:
        self._cursor = connection.cursor()
        self._lock = threading.Lock()

    def __call__(self, values: Any, template: str) -> Any:
        """Return the formatted values. Raises FormatError."""
        pattern = string_literal(_WORD.sub(lambda word: _EQUIVALENTS[word[0]], template))
        with self._lock:
            self._cursor.execute(f"SET TimeZone = {string_literal(getattr(values.type, 'tz', None) or 'UTC')}")
            # The values are passed as one list, because the order of rows is not preserved.
            row = self._cursor.from_arrow(pa.table({"moments": pa.ListArray.from_arrays([0, len(values)], values)}))
            try:
                texts = row.project(f"list_transform(moments, lambda one: strftime(one, {pattern}))").to_arrow_table()
            except duckdb.InvalidInputException as error:
                raise FormatError(str(error).partition("Error: ")[2]) from None
        return texts[0][0].values

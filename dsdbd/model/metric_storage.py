"""How Prometheus and OpenTelemetry data is stored if it does not fit into ordinary fields and tags.

Ordinary float fields hold only finite numbers, and every tag can be written as line protocol. Everything else is stored
in marker fields, which have reserved names, and in escaped tag values. The names and codes in this
module are part of the stored data and must never change.
"""

from __future__ import annotations

import math
import re
import struct
from typing import TYPE_CHECKING

from dsdbd.model.summary_fields import is_summary_field

if TYPE_CHECKING:
    import numpy as np
    import numpy.typing as npt

NAME_LABEL = "__name__"
VALUE = "value"
"""The field that holds the samples of a Prometheus metric."""
STALE = "__stale__"
"""The marker field whose value 1 ends every metric of a series. An ordinary value with equal timestamp overrides it."""
CLASSIC_STALE, CLASSIC_STALE_LEVEL = "__classic_stale__", 11
"""Like ``STALE``, but it does not end a native histogram. From that feature level, every node understands it.

The bucket ``+Inf`` of a classic histogram has it instead of ``STALE`` if its measurement also holds native histograms.
"""
STALE_NAN_BITS = 0x7FF0000000000002
"""The bits of the NaN that Prometheus uses as a stale marker."""
HISTOGRAM = "__histogram__"
"""The marker field of histograms. Its value is ``FIXED_BOUNDS``, or a positive number for sparse bounds.

An OpenTelemetry histogram has it in every point, and a native histogram in every point of ``NAME_bucket{le="+Inf"}``,
except in stale markers. A stale native histogram has no bounds, so all of its buckets end when that series ends.
"""
FIXED_BOUNDS, SPARSE_BOUNDS = 0.0, 1.0
"""With sparse bounds, a point has both bounds of each bucket that holds values, but may omit all other bounds.

The marker is the number of series that hold the buckets of the point, so that a reader can tell whether it has all of
them. ``SPARSE_BOUNDS`` is the marker of a point whose buckets are the fields of a single series. Native
histograms with custom bounds also count as sparse, because their bounds can differ between series and points.
"""
NATIVE = "__native__"
"""The marker field that holds a complete native or exponential histogram, as a string.

The string is the padded Base64 form of a valid ``prometheus.Histogram`` message, whose timestamp is ignored. It is part
of the point that has the marker ``HISTOGRAM``. Such a point of ``NAME_bucket{le="+Inf"}`` has no stored series for its
other bounds.
"""
BOUND_TAG, INFINITE_BOUND = "le", "+Inf"
"""The tag of the bucket series, and its value in the series that stores a native histogram."""
_BOUND_FIELD = re.compile(r"-?[0-9]+(?:\.[0-9]+)?(?:e[+-][0-9]+)?")
NATIVE_LEVEL = 10
"""The feature level from which every node understands ``NATIVE``."""
_NONFINITE = "__nonfinite__"

ESCAPE = "\ufdd0"
"""The escape character in stored labels. Unicode reserves this noncharacter for internal use."""
_CODES = {"\n": "n", "\r": "r", ESCAPE: "u"}
_UNSAFE = re.compile(f"[\n\r{ESCAPE}]")
_UNSAFE_START = r"[#{\x00-\x1f\ufeff]"
"""A line that starts like this is read as a comment or as JSON, or loses its first character."""
_NAME_GUARD = re.compile(rf"\A(?={_UNSAFE_START})|(?<=\\)(?= )")
_ESCAPED = re.compile(rf"{ESCAPE}([nru]|(?=[ =]|{_UNSAFE_START}|\Z))")
_CHARACTERS = {"": "", **{code: character for character, code in _CODES.items()}}


def is_stale(value: float) -> bool:
    """Return True if a value is the NaN that Prometheus uses as a stale marker."""
    return struct.pack("<d", value) == STALE_NAN_BITS.to_bytes(8, "little")


def nonfinite_field(field: str) -> str:
    """Return the marker field that holds the NaN and infinite values of a field (see ``nonfinite_code``)."""
    return _NONFINITE + field


def field_of_nonfinite(marker: str) -> str | None:
    """Return the field whose NaN and infinite values a marker field holds, or None for any other field."""
    return marker.removeprefix(_NONFINITE) if marker.startswith(_NONFINITE) else None


def is_marker(field: str) -> bool:
    """Return True for a marker field. Marker fields are returned only to queries that name them."""
    return field[:2] == "__" and (
        field in (STALE, CLASSIC_STALE, HISTOGRAM, NATIVE) or field.startswith(_NONFINITE) or is_summary_field(field)
    )


def is_bound_field(field: str) -> bool:
    """Return True if a field of an OpenTelemetry histogram is named after the upper bound of a bucket."""
    return _BOUND_FIELD.fullmatch(field) is not None


def nonfinite_code(value: float) -> float:
    """Return the value of the marker field for a NaN (0), positive infinity (1) or negative infinity (-1)."""
    return 0.0 if math.isnan(value) else math.copysign(1.0, value)


def nonfinite_values(codes: npt.NDArray[np.float64]) -> npt.NDArray[np.float64]:
    """Convert the values of a marker field back to NaN and infinities."""
    values = codes.copy()
    values[codes > 0], values[codes < 0], values[codes == 0] = math.inf, -math.inf, math.nan
    return values


def stored_label(text: str) -> str:
    """Escape a label value, so that line protocol can express it.

    Line breaks are replaced. ``ESCAPE`` is appended to a trailing backslash, which would escape the next separator, and
    to a backslash before an equals sign, which could make a later quote look like the start of a string field.
    """
    if "\\" not in text and text.isprintable():  # much faster than a regular expression
        return text
    text = _UNSAFE.sub(lambda found: ESCAPE + _CODES[found[0]], text)
    return text.replace("\\=", f"\\{ESCAPE}=") + ESCAPE * text.endswith("\\")


def stored_name(text: str) -> str:
    """Escape a metric name or label name, so that line protocol can express it.

    In addition to the rules of ``stored_label``, ``ESCAPE`` is inserted before a character that cannot start a line,
    and between a backslash and a space. Label values are exempt, because values such as ``#general`` are common.
    """
    if text[:1].isalpha() and "\\" not in text and text.isprintable():
        return text
    return _NAME_GUARD.sub(ESCAPE, stored_label(text))


def original_label(stored: str) -> str:
    """Return the string that ``stored_label`` or ``stored_name`` has escaped."""
    return _ESCAPED.sub(lambda found: _CHARACTERS[found[1]], stored) if ESCAPE in stored else stored

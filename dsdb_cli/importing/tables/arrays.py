"""Helper functions for Arrow string arrays, shared by the table readers."""

from __future__ import annotations

from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Int64s

NO_STRING = pa.scalar(None, pa.string())


def to_numpy(array: Any) -> Any:
    """Return an Arrow array without nulls as a NumPy array."""
    return array.to_numpy(zero_copy_only=False)


def matches(cells: Any, pattern: str) -> Bools:
    """Return a mask of the strings in an Arrow array that contain a match for a regular expression."""
    found: Bools = to_numpy(pc.match_substring_regex(cells, pattern if len(cells) else "").fill_null(False))
    return found


def first_of(cells: Any, chosen: Bools) -> str:
    """Return the first string of an Arrow array that the mask ``chosen`` selects, or "" if it selects none."""
    return str(cells[int(chosen.argmax())]) if chosen.any() else ""


def integers(cells: Any) -> Int64s:
    """Convert strings of digits to integers. An empty string or a null becomes 0."""
    found: Int64s = to_numpy(pc.utf8_lpad(cells.fill_null(""), 1, "0").cast(pa.int64()))
    return found


def to_ascii(cells: Any) -> Any:
    """Replace full-width digits, non-breaking spaces and typographic minus signs with their ASCII forms."""
    if pc.all(pc.string_is_ascii(cells)).as_py() is not False:
        return cells
    return pc.replace_substring(pc.utf8_normalize(cells, "NFKC"), "−", "-")

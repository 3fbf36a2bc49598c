"""A reference to a histogram is a signaling NaN whose payload is a row number. Stored NaNs have no such payload."""

from __future__ import annotations

import numpy as np
import numpy.typing as npt

from dsdbd.model.columns import Bools, Int64s

Floats = npt.NDArray[np.float64]
_ROW_BITS = 48
_PREFIX = 0x7FF4


def references(rows: Int64s) -> Floats:
    """Return the references to some rows."""
    return (rows | _PREFIX << _ROW_BITS).view(np.float64)


def is_histogram(values: Floats) -> Bools:
    """Return a mask of the values that are references."""
    mask: Bools = values.view(np.int64) >> _ROW_BITS == _PREFIX
    return mask


def rows_of(values: Floats) -> Int64s:
    """Return the rows to which references point."""
    return values.view(np.int64) & (1 << _ROW_BITS) - 1

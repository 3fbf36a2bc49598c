"""Checks that the numbers of a column fit the type and the scale of their field. This module performs no I/O."""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.tables.arrays import to_numpy
from dsdb_cli.importing.tables.cells.numbers import first_rounded, to_integers
from dsdb_cli.importing.tables.cells.values import EXAMPLE_CHARS, ColumnValues, with_separator
from dsdbd.model.columns import Bools

_SUSPICIOUS_RATIO = 50
"""How many times larger or smaller than the stored values a column must be to suggest another scale."""
_SIMILAR_RATIO = 10


class NumberReview:
    """A second look at a numeric column, once its decimal separator and its scale are known.

    ``stored`` contains the sizes of the field's latest values in ascending order, or nothing if they do not matter.

    Attributes:
        misfit: The first cell that the column's type cannot hold.
        rounding: A description of the first cell that loses digits as a float.
    """

    def __init__(self, column: ColumnValues, separator: str, stored: Sequence[float]) -> None:
        self._column = column
        self._separator = separator
        self.stored = stored
        self._smallest, self._largest = math.inf, 0.0
        self._medians: list[float] = []
        self.misfit = self.rounding = ""

    @property
    def needs_cells(self) -> bool:
        """Whether more cells can change the result. This is never the case for ordinary numbers."""
        column = self._column
        if self.stored or column.scale.converts:
            return True
        if column.kind == "integer" and not self.misfit:
            return column.may_have_fractions or "long" in column.examples
        return column.is_precise and not self.rounding

    def add(self, cells: Any, typed: Bools | None) -> None:
        """Check a block of cells."""
        written = with_separator(cells, self._separator, typed)
        distinct = pc.unique(written)
        numbers = self._column.exact_numbers(distinct, self._separator)
        sizes = np.abs(to_numpy(numbers.cast(pa.float64()).fill_null(0)))
        self._smallest = sizes.min(initial=self._smallest, where=sizes > 0)
        self._largest = sizes.max(initial=self._largest)
        if sizes.any():
            self._medians.append(float(np.median(sizes[sizes > 0])))

        def cell(index: int) -> str:
            return str(cells[written.index(distinct[index]).as_py()])[:EXAMPLE_CHARS]

        misfits = np.isinf(sizes)
        if self._column.kind == "integer" and not self.misfit:
            misfits = to_numpy(numbers.is_valid()) & to_numpy(to_integers(numbers).is_null())
        if misfits.any():
            self.misfit = cell(int(misfits.argmax()))
        if not self.rounding and (index := first_rounded(numbers)) is not None:
            self.rounding = rounding_remark(cell(index), str(numbers[index]))

    @property
    def overflows(self) -> bool:
        """Whether a number is too large even for a float."""
        return math.isinf(self._largest)

    def suggests(self, factor: float) -> bool:
        """Return whether the stored values look as if they had been multiplied by ``factor``."""
        if not (self.stored and self._medians):
            return False
        low, high, scale = self.stored[0], self.stored[-1], self._column.scale
        if factor > 1:
            is_far, is_apart = self._largest * _SUSPICIOUS_RATIO < high, self._largest < low
        else:
            is_far, is_apart = self._largest > high * _SUSPICIOUS_RATIO, self._smallest > high
        # A column with several units spans a wide range, which may overlap the stored values at any scale.
        shifts = self._distance(1) > math.log(_SUSPICIOUS_RATIO) and self._distance(factor) < math.log(_SIMILAR_RATIO)
        return (is_far and (is_apart or scale.converts)) or (shifts and bool(scale.rivals()))

    def _distance(self, factor: float) -> float:
        """Return the logarithmic distance from a typical stored value to a typical number times ``factor``."""
        return abs(math.log(np.median(self.stored)) - math.log(np.median(self._medians)) - math.log(factor))

    def likely_unit(self) -> str:
        """Return the unit that brings the numbers closest to the stored values."""
        scale = self._column.scale
        factors = {scale.units[0]: 1.0} | scale.rivals()
        return min(factors, key=lambda unit: self._distance(factors[unit]) if self.stored and self._medians else 0)


def rounding_remark(cell: str, number: str) -> str:
    """Return the remark for a column in which ``cell``, whose exact value is ``number``, is rounded."""
    return f'rounded to the precision of a float ("{cell}" becomes {float(number)!r})'

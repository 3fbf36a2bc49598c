"""Index of the columns in a segment file that is shared by many small measurements."""

from __future__ import annotations

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.value_table import fields_of


class FileColumns:
    """The columns of a segment file that holds many small measurements, in file order.

    A column holds the values of one field of one series. Files with identical columns share one instance.

    Attributes:
        numbers: The column IDs, encoded as in ``ValueTable``.
        fields: The distinct field IDs, ascending.
        starts: The position of each field's first column.
        stops: The position after each field's last column.
    """

    __slots__ = ("fields", "numbers", "starts", "stops")

    def __init__(self, numbers: Int64s) -> None:
        self.numbers = numbers
        of_column = fields_of(numbers)
        starts = np.flatnonzero(np.diff(of_column, prepend=-1))
        order = np.argsort(of_column[starts])
        self.fields: Int64s = of_column[starts][order]
        self.starts: Int64s = starts[order]
        self.stops: Int64s = np.append(starts[1:], len(numbers))[order]

"""FileColumns finds the columns of each field in the order of a file."""

from __future__ import annotations

import numpy as np

from dsdbd.storage.blocks.file_columns import FileColumns
from dsdbd.storage.blocks.value_table import column_numbers


def test_fields_are_sorted_and_map_to_their_column_ranges() -> None:
    fields, series = np.array([9, 9, 3, 6, 6, 6]), np.array([0, 2, 1, 0, 1, 5])
    columns = FileColumns(column_numbers(fields, series))
    found = zip(columns.fields.tolist(), columns.starts.tolist(), columns.stops.tolist(), strict=True)
    assert list(found) == [(3, 2, 3), (6, 3, 6), (9, 0, 2)]


def test_a_file_without_columns_has_no_fields() -> None:
    columns = FileColumns(np.empty(0, np.int64))
    assert len(columns.fields) == len(columns.starts) == len(columns.stops) == 0

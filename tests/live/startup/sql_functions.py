"""A file for ``[sql] functions-file``."""

import pyarrow as pa
import pyarrow.compute as pc


def twice(number: float) -> float:
    """Double a column. The argument and result are Arrow columns, despite the scalar annotations."""
    assert isinstance(number, pa.ChunkedArray)
    return pc.multiply(number, 2)

from collections.abc import Sequence

from dsdbd.model.columns import Bools, Column, Int32s, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import ScanRequest
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.value_table import ValueTable
from dsdbd.storage.scan.block_reader import ScanSource

def read(
    request: ScanRequest,
    types: dict[str, FieldType],
    numbers: Int64s,
    sources: list[ScanSource],
    loose: list[Rows],
    values: list[ValueTable],
    fields: list[int],
    max_values: int,
) -> tuple[Int32s, Int64s, Int64s, dict[str, Column]] | tuple[()] | None:
    """Return the runs, timestamps and fields of the rows that have a value; an empty tuple if there are none.

    ``types`` has no strings, and ``fields`` has the number of each of its fields in ``values``. ``numbers`` are the
    selected series, ascending and at least one. No row may be deleted. Return None if there are more than
    ``max_values`` values, if a value was overwritten, or if many row groups have to be decoded.

    Raises DamagedBlock, OSError and WouldBlock.
    """

def extent(tables: list[ValueTable], fields: Sequence[int], known_series: Bools) -> tuple[int, int, int] | None:
    """Return the count and the time range of the values of some fields; None if one belongs to an unknown series."""

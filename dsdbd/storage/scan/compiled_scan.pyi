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
    values: list[dict[int, bytes]],
    fields: list[int],
    max_values: int,
) -> tuple[Int32s, Int64s, Int64s, dict[str, Column]] | tuple[()] | None:
    """Return the runs, timestamps and fields of the rows that have a value, or an empty tuple if there are none.

    ``types`` must not include string fields, and ``fields`` holds the ID that each field has in ``values``. ``numbers``
    is a non-empty, ascending array of the selected series IDs. Tombstones are not applied. Returns None if the general
    scan is needed: there are more than ``max_values`` values, a value was overwritten, or many row groups are uncached.

    Raises CorruptFile, OSError and WouldBlock.
    """

def backlog_of(
    tables: list[ValueTable], fields: Sequence[int], known_series: Bools, earlier: dict[int, bytes]
) -> tuple[int, int, int, dict[int, bytes]] | None:
    """Return the count and time range of the given fields' values, and ``earlier`` extended with these values.

    The values are packed by field ID, for ``read``. Returns None if a value belongs to an unknown series.
    """

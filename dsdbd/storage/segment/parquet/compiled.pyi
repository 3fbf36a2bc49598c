from collections.abc import Callable
from typing import Any

from dsdbd.model.columns import Bools, Int64s

def parse_footer(data: bytes, key: bytes) -> tuple[bytes, list[tuple[bytes, int, bool]], list[int], bytes] | None: ...
def read_columns(
    path: bytes,
    inode: int,
    size: int,
    columns: list[tuple[Int64s, Any, int, bool]],
    decompress: Callable[[memoryview, int], Any],
) -> list[tuple[Any, Bools | None]] | None: ...

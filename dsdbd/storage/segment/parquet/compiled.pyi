from collections.abc import Callable
from typing import Any

from dsdbd.model.columns import Bools, Int64s

def parse_footer(data: bytes, key: bytes) -> tuple[bytes, list[tuple[bytes, int, bool]], list[int], bytes] | None: ...
def read_column(
    path: bytes,
    inode: int,
    size: int,
    chunks: Int64s,
    decompress: Callable[[memoryview, int], Any],
    dtype: Any,
    factor: int,
    nullable: bool,
) -> tuple[Any, Bools | None] | None: ...

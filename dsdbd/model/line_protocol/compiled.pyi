from collections.abc import Sequence

from dsdbd.model.line_protocol.parsed import Parsed

def read_bodies(bodies: Sequence[tuple[bytes, int]], unit_ns: int, rows: list[int]) -> Parsed: ...

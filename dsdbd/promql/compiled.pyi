from collections.abc import Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from dsdbd.model.columns import Bools, Int32s, Int64s

_Floats = npt.NDArray[np.float64]
_Steps = tuple[int, int, int]

def concatenate(
    parts: Sequence[Any], series: list[list[tuple[int, int, int, int]]], are_ms: bool
) -> tuple[Int64s, Int64s, _Floats, bool]: ...
def window_bounds(offsets: Int64s, time_ms: Int64s, ends: _Steps, range_ms: int) -> tuple[Int64s, Int64s]: ...
def last_values(
    offsets: Int64s, time_ms: Int64s, values: _Floats, ends: _Steps, range_ms: int
) -> tuple[_Floats, Bools]: ...
def extrapolated(
    offsets: Int64s,
    time_ms: Int64s,
    values: _Floats,
    ends: _Steps,
    range_ms: int,
    *,
    is_counter: bool,
    per_second: bool,
) -> tuple[_Floats, Bools]: ...
def group_sums(values: _Floats, present: Bools, group_of: Int64s, groups: int) -> tuple[_Floats, Bools]: ...
def points(time_ms: Int64s, values: _Floats, start: int, stop: int) -> bytes: ...
def decode_histograms(offsets: Int32s, data: Any, head_type: Any) -> tuple[Any, Int32s, _Floats, list[Any]] | None: ...
def add_histograms(
    heads: Any, keys: Int32s, counts: _Floats, rows: Int64s, weights: _Floats, offsets: Int64s
) -> tuple[Any, Int32s, _Floats]: ...
def decreases(heads: Any, keys: Int32s, counts: _Floats, previous: Int64s, current: Int64s) -> Bools: ...

from collections.abc import Callable, Sequence
from typing import TypeVar

from dsdbd.model.columns import Int64s
from dsdbd.model.samples import SampledField

_Schema = TypeVar("_Schema")

def encode_fields(fields: Sequence[SampledField]) -> bytes: ...
def remembered_numbers(
    fields: Sequence[SampledField], registry: int, numbers_of: Callable[[Sequence[SampledField]], Int64s]
) -> Int64s: ...
def all_accepted(
    fields: Sequence[SampledField], schema: _Schema, accepts: Callable[[Sequence[SampledField], _Schema], bool]
) -> bool: ...

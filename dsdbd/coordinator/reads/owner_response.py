"""The type of a shard owner's response to a read request."""

from __future__ import annotations

from typing import TypeAlias

from dsdbd.promql.reading.runs import FoundSamples
from dsdbd.query import Listing, PartialResult, RowBatches, SchemaAndPartial

OwnerResponse: TypeAlias = bytes | FoundSamples | Listing | PartialResult | RowBatches | SchemaAndPartial
"""An in-memory result if the owner is local, or encoded bytes if it is remote."""
MAX_INLINE_BYTES = 256 << 10
"""The maximum size of a partial result that is encoded, decoded and merged on the event loop."""


def size_bytes(answer: OwnerResponse) -> int:
    """Return the approximate size of a response."""
    if isinstance(answer, SchemaAndPartial):
        return 0 if answer.partial is None else answer.partial.size_bytes()
    if isinstance(answer, RowBatches):
        return sum(batch.nbytes for batch in answer.batches)
    return len(answer) if isinstance(answer, bytes) else answer.size_bytes()

"""The type of a shard owner's response to a read request."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TypeAlias

from dsdbd import query
from dsdbd.cluster.rpc.outcomes import NoResult
from dsdbd.promql.reading.runs import FoundSamples
from dsdbd.query import Listing, PartialResult, RowBatches, SchemaAndPartial

OwnerResponse: TypeAlias = bytes | FoundSamples | Listing | NoResult | PartialResult | RowBatches | SchemaAndPartial
"""An in-memory result if the owner is local, or encoded bytes if it is remote, or the reason for no result."""
MAX_INLINE_BYTES = 256 << 10
"""The maximum size of a partial result that is encoded, decoded and merged on the event loop."""


def lacks_result(responses: Iterable[OwnerResponse]) -> bool:
    """Return True if any owner has returned no result, in which case the other responses are incomplete."""
    return NoResult in map(type, responses)


def size_bytes(answer: OwnerResponse) -> int:
    """Return the approximate size of a response."""
    if isinstance(answer, SchemaAndPartial):
        return 0 if answer.partial is None else answer.partial.size_bytes()
    if isinstance(answer, RowBatches):
        return sum(batch.nbytes for batch in answer.batches)
    if isinstance(answer, bytes):
        return len(answer)
    return 0 if isinstance(answer, NoResult) else answer.size_bytes()


def merged(plan: query.SelectPlan, responses: Sequence[OwnerResponse]) -> query.PartialResult:
    """Decode and merge the partial results from all owners."""
    parts = [
        query.decode_partial(plan, response) if isinstance(response, bytes) else response for response in responses
    ]
    return query.merge(plan, [part for part in parts if isinstance(part, query.PartialResult)])

"""The type of a shard owner's response to a read request."""

from __future__ import annotations

from typing import TypeAlias

from dsdbd.promql.reading.runs import FoundSamples
from dsdbd.query import Listing, PartialResult, RowBatches, SchemaAndPartial

OwnerResponse: TypeAlias = bytes | FoundSamples | Listing | PartialResult | RowBatches | SchemaAndPartial
"""An in-memory result if the owner is local, or encoded bytes if it is remote."""

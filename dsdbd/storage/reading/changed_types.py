"""Support for fields whose type has changed. Queries see one field, although each type has its own storage key."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from collections.abc import Set as AbstractSet

import msgspec
import numpy as np

from dsdbd.model.columns import Bools
from dsdbd.model.field_type import FieldType, field_of, hidden_key, wider_type
from dsdbd.model.scan import Extent, MeasurementSummary, MultiScanRequest, ScanChunk, ScanRequest

_NUMERIC_TYPES = {FieldType.FLOAT, FieldType.INTEGER}


def summarize(
    stored: Mapping[str, FieldType], tags: AbstractSet[str], extents: tuple[Extent, ...]
) -> MeasurementSummary:
    """Build a measurement summary that lists each field once, even if it is stored with several types.

    ``stored`` maps column names (storage keys) to types.
    """
    keys: dict[str, dict[str, FieldType]] = {}
    for key, kind in stored.items():
        keys.setdefault(field_of(key), {})[key] = kind
    fields = {}
    for field, kinds in keys.items():
        first, *others = kinds.values()
        for kind in others:
            first = wider_type(first, kind)
        fields[field] = first
    changed = {field: kinds for field, kinds in keys.items() if kinds.keys() != {field}}
    return MeasurementSummary(fields, tags, extents, changed)


def with_all_keys(request: ScanRequest, changed: Mapping[str, Mapping[str, FieldType]]) -> ScanRequest:
    """Return a copy of the scan request that reads each requested field in every type that it is stored with."""
    keys = [key for field in request.fields for key in changed.get(field, (field,))]
    kinds = {kind for field in request.fields for kind in changed.get(field, {}).values()}
    # Disable the first/last-row shortcut for mixed types: the newest value may be a string, which a numeric query
    # ignores.
    return msgspec.structs.replace(request, fields=keys, edge=request.edge if kinds <= _NUMERIC_TYPES else None)


def of_other_types(request: MultiScanRequest) -> Iterator[MultiScanRequest]:
    """Yield extra scan requests for stored values that cannot be converted to their field's requested type.

    Only the fields listed in the request's ``any_type`` are considered.
    """
    for field in sorted(request.any_type):
        requested = request.types[field]
        for kind in (FieldType.FLOAT, FieldType.STRING, FieldType.BOOLEAN):
            if kind is not requested and not {kind, requested} <= _NUMERIC_TYPES:
                yield msgspec.structs.replace(request, types={field: kind})


def of_one_type(
    batch: ScanChunk, changed: Mapping[str, Mapping[str, FieldType]], *, every_type: bool = False
) -> Iterator[ScanChunk]:
    """Split a batch so that each field has a single type per batch and appears under its field name.

    See ``ScanRequest`` for ``every_type``.
    """
    batches = [batch]
    for field, kinds in changed.items():
        if not kinds.keys().isdisjoint(batch.fields):
            batches = [one for held in batches for one in _split(held, field, kinds, every_type=every_type)]
    yield from batches


def _split(batch: ScanChunk, field: str, kinds: Mapping[str, FieldType], *, every_type: bool) -> Iterator[ScanChunk]:
    """Yield one batch per type of a field, plus one for the rows in which the field is null.

    Two coordinators may have concurrently stored different types in the same row. In that case, the type that SHOW
    lists first wins.
    """
    others = {key: column for key, column in batch.fields.items() if key not in kinds}
    held = sorted((key for key in kinds if key in batch.fields), key=lambda key: list(FieldType).index(kinds[key]))
    left: Bools = np.ones(len(batch), dtype=np.bool_)
    for place, key in enumerate(held, 1):
        column = batch.fields[key]
        rows = left if column.valid is None else left & column.valid
        left = left & ~rows
        if rows.any():
            later = [batch.fields[other] for other in held[place:]] if every_type else []
            hidden = {hidden_key(field, one.type): one for one in later}
            of_type = ScanChunk(
                batch.series, batch.run_series, batch.run_starts, batch.time_ns, {**others, **hidden, field: column}
            )
            yield of_type.where(rows)
    if left.any():
        yield ScanChunk(batch.series, batch.run_series, batch.run_starts, batch.time_ns, others).where(left)

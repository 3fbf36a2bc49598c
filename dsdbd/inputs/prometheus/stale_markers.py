"""Adapts float stale markers to the three series that store a native histogram, which its classic form shares.

The registered fields tell which names are native histograms. Unlike a cache or a shard, they are the same on every
node, after a restart and in every shard group.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import numpy as np
from msgspec.structs import replace

from dsdbd.inputs.prometheus.known_series import BadSeries, histogram_targets
from dsdbd.inputs.prometheus.samples import FLOAT_START, NEXT_POINT, ValueList, Values
from dsdbd.model.metric_storage import CLASSIC_STALE, HISTOGRAM, NATIVE, STALE, original_label, stored_name
from dsdbd.model.samples import Samples, Target

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from dsdbd.inputs.prometheus.samples import RemoteWrite
    from dsdbd.model.columns import Bools

_INFINITE_BOUND = re.compile(rb"(?<!\\),le=\+Inf(?:,|\Z)")


def end_histograms(write: RemoteWrite, fields_of: Callable[[str], Collection[str] | None]) -> RemoteWrite:
    """Add the stale markers of native histograms. ``fields_of`` returns the registered fields of a measurement.

    The sent marker is kept too if a float metric has the same name.
    """
    points = write.points
    assert type(points) is Samples
    ended = {place: name for place, (name, key, _) in enumerate(points.fields) if key == STALE}
    unknown = {name for name in ended.values() if not fields_of(name)}
    sent_buckets = {name for name, key, _ in points.fields if key == HISTOGRAM}
    buckets = {place: stored_name(original_label(name) + "_bucket") for place, name in ended.items()}
    native = [place for place, name in buckets.items() if name in sent_buckets or HISTOGRAM in (fields_of(name) or ())]
    write = replace(write, is_provisional=bool(unknown))
    if not native:
        return write
    without_floats = unknown - {name for name, key, _ in points.fields if key != STALE}
    sent = Values(points, np.arange(len(points.words), dtype=np.int32), write.roles, True)
    roles, added, is_kept = sent.all_roles(), ValueList(), np.ones(len(points.words), np.bool_)
    for at in np.flatnonzero(np.isin(points.field_of, native) & (roles == FLOAT_START)).tolist():
        name = ended[points.field_of[at]]
        try:
            targets = histogram_targets(Target(name, points.keys[points.key_of[at]]))
        except BadSeries:  # No histogram can have these labels.
            continue
        is_kept[at] = name not in without_floats
        for number, target in enumerate(targets):
            role = NEXT_POINT if number or is_kept[at] else FLOAT_START
            added.add(at, role, target._replace(field=STALE), int(points.time_ns[at]), 1.0)
    return _replaced(write, sent, is_kept, added)


def spare_native_histograms(write: RemoteWrite, fields_of: Callable[[str], Collection[str] | None]) -> RemoteWrite:
    """Move the stale markers of classic histograms to ``CLASSIC_STALE`` where they would end a native histogram too."""
    points = write.points
    assert type(points) is Samples
    sent_native = {name for name, key, _ in points.fields if key == NATIVE}
    shared = {
        place: name
        for place, (name, key, _) in enumerate(points.fields)
        if key == STALE and name.endswith("_bucket") and (name in sent_native or NATIVE in (fields_of(name) or ()))
    }
    if not shared:
        return write
    sent = Values(points, np.arange(len(points.words), dtype=np.int32), write.roles, True)
    added, is_kept = ValueList(), np.ones(len(points.words), np.bool_)
    for at in np.flatnonzero(np.isin(points.field_of, list(shared)) & (sent.all_roles() == FLOAT_START)).tolist():
        if _INFINITE_BOUND.search(key := points.keys[points.key_of[at]]):
            is_kept[at], target = False, Target(shared[points.field_of[at]], key, CLASSIC_STALE)
            added.add(at, FLOAT_START, target, int(points.time_ns[at]), 1.0)
    return _replaced(write, sent, is_kept, added)


def _replaced(write: RemoteWrite, sent: Values, is_kept: Bools, added: ValueList) -> RemoteWrite:
    kept = np.flatnonzero(is_kept)
    values = Values(sent.points.select(kept), sent.order[kept], sent.all_roles()[kept], True).merged(added.values())
    return replace(write, points=values.points, rows=values.points.rows, roles=values.roles)

"""Adapts stale markers to the three series that store a native histogram, which its classic form shares.

The registered fields tell which names are native histograms. Unlike a cache or a shard, they are the same on every
node, after a restart and in every shard group.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import numpy as np
from msgspec.structs import replace

from dsdbd.inputs.prometheus.known_series import BadSeries, histogram_targets
from dsdbd.inputs.prometheus.samples import FLOAT_START, NEXT_FIELD, NEXT_POINT, ValueList, Values
from dsdbd.model.metric_storage import CLASSIC_END, FIXED_BOUNDS, HISTOGRAM, NATIVE, STALE, original_label, stored_name
from dsdbd.model.samples import Samples, Target

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from dsdbd.inputs.prometheus.samples import RemoteWrite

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
    kept = np.flatnonzero(is_kept)
    values = Values(points.select(kept), sent.order[kept], roles[kept], True).merged(added.values())
    return replace(write, points=values.points, rows=values.points.rows, roles=values.roles)


def separate_forms(write: RemoteWrite, fields_of: Callable[[str], Collection[str] | None]) -> RemoteWrite:
    """Record which form each stale marker ends in the series that hold native histograms (see ``CLASSIC_END``)."""
    points = write.points
    assert type(points) is Samples
    sent = {name for name, key, _ in points.fields if key == NATIVE}
    shared = [
        place
        for place, (name, key, _) in enumerate(points.fields)
        if key == STALE and name.endswith("_bucket") and (name in sent or NATIVE in (fields_of(name) or ()))
    ]
    if not shared:
        return write
    words, added = points.words.copy(), ValueList()
    points = Samples(
        points.keys, points.fields, points.key_of, points.field_of, points.time_ns, words, points.texts, points.begins
    )
    values = Values(points, np.arange(len(words), dtype=np.int32), write.roles, True)
    roles = values.all_roles()
    for at in np.flatnonzero(np.isin(points.field_of, shared)).tolist():
        if not _INFINITE_BOUND.search(key := points.keys[points.key_of[at]]):
            continue
        if roles[at] == FLOAT_START:
            words.view(np.float64)[at] = CLASSIC_END
        else:
            target = Target(points.fields[points.field_of[at]].measurement, key, HISTOGRAM)
            added.add(at, NEXT_FIELD, target, int(points.time_ns[at]), FIXED_BOUNDS)
    values = values.merged(added.values())
    return replace(write, points=values.points, roles=values.roles)

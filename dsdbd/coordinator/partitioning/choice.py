"""Chooses a partition tag, and the values that are too busy for one shard. This module performs no I/O."""

from __future__ import annotations

import re
import statistics
from typing import TYPE_CHECKING

from dsdbd.limits import MAX_NAME_BYTES, MAX_SPREAD_BYTES
from dsdbd.meta.state import Partition
from dsdbd.meta.state.partitions import salted, value_hash
from dsdbd.model.metric_storage import NAME_LABEL

if TYPE_CHECKING:
    from dsdbd.model.tag_loads import TagLoad, TagLoads

_SOURCE_TAGS = (
    *("host", "instance", "hostname", "entityid", "serviceinstanceid", "agenthost"),
    *("deviceid", "device", "sensorid", "sensor", "node", "server", "source", "topic"),
)
"""The usual names of a tag that identifies the sender, in order of preference, in lowercase without punctuation."""
_IDENTIFIER = re.compile(r"(?:^|[_.-])(?i:id|uuid|serial|mac)$|[a-z](?:Id|ID)$")
_PUNCTUATION = re.compile(r"[_.-]")
_NEVER = (NAME_LABEL, "le", "quantile")
_VALUES_PER_SHARD = 4
"""A value with less than the inverse of this share of a shard's fair load is never spread."""
_MAX_IMBALANCE = 1.25
_MAX_SALTS, _GOOD_DEVIATION = 2000, 0.1
_MAX_PLACEMENTS = 1_000_000
"""Limits the salts times the values that are tried, because the first write of a retention policy waits for them."""
_OUTLIER_FACTOR, _MANY_SERIES, _MANY_VALUES = 4, 200, 100_000


def choose_partition(
    loads: TagLoads, shard_count: int, previous: Partition | None, named: str = ""
) -> Partition | None:
    """Return the partition of a new shard group. ``named`` is the tag that the retention policy requires, if any.

    The result is the first suitable tag that keeps most of its values or load together. If one collector sends
    everything, that is the tag of the collected devices rather than the collector's ``host``.
    """
    if not loads.total:
        return previous
    salt = 0 if previous is None else previous.salt
    if named:
        return Partition(named, _busy_values(loads, named, shard_count, salt), salt)
    tags = _suitable_tags(loads, shard_count, previous)
    partitions = [Partition(tag, _busy_values(loads, tag, shard_count, salt), salt) for tag in tags]
    for partition in partitions:
        tag = loads.tags[partition.tag]
        is_diverse = 2 * len(partition.spread) < len(tag.values)
        if is_diverse or 2 * sum(tag.values[value] for value in partition.spread) < tag.total:
            return partition
    return partitions[0] if partitions else None


def with_even_salt(partition: Partition, loads: TagLoads, shard_count: int) -> Partition:
    """Return the partition with a salt that gives the shards similar loads, which a few hundred values rarely have."""
    tag = loads.tags.get(partition.tag)
    if tag is None:
        return partition
    placed = [(value_hash(value), load) for value, load in tag.values.items() if value not in partition.spread]
    mean, best = sum(load for _, load in placed) / shard_count, (loads.total, partition.salt)
    for salt in (partition.salt, *range(min(_MAX_SALTS, _MAX_PLACEMENTS // max(len(placed), 1)))):
        shards = [-mean] * shard_count
        for plain_hash, load in placed:
            shards[salted(plain_hash, salt) % shard_count] += load
        if (deviation := max(map(abs, shards))) < best[0]:
            best = deviation, salt
        if deviation <= _GOOD_DEVIATION * loads.total / shard_count:
            break
    return Partition(partition.tag, partition.spread, best[1])


def _suitable_tags(loads: TagLoads, shard_count: int, previous: Partition | None) -> list[str]:
    """Return the tags of most of the load that have a typical name or many values, best first."""
    common = {
        name: tag
        for name, tag in loads.tags.items()
        if 2 * tag.total > loads.total and name not in _NEVER and len(name.encode()) <= MAX_NAME_BYTES
    }
    most_values = max((len(tag.values) for tag in common.values()), default=0)
    ranked = []
    for name, tag in common.items():
        plain = _PUNCTUATION.sub("", name.lower())
        rank = _SOURCE_TAGS.index(plain) if plain in _SOURCE_TAGS else len(_SOURCE_TAGS)
        is_previous, is_identifier = previous is not None and previous.tag == name, bool(_IDENTIFIER.search(name))
        if plain in _SOURCE_TAGS or is_previous or is_identifier or len(tag.values) >= _VALUES_PER_SHARD * shard_count:
            # The previous tag may have been guessed from the write of a single sender.
            is_kept = is_previous and 2 * len(tag.values) >= most_values
            ranked.append((rank, not is_kept, not is_identifier, -len(tag.values), name))
    return [name for *_, name in sorted(ranked)]


def _busy_values(loads: TagLoads, name: str, shard_count: int, salt: int) -> tuple[str, ...]:
    """Return the values to spread over all shards, so that no shard has much more than its fair load."""
    if (tag := loads.tags.get(name)) is None:
        return ()
    fair = loads.total / shard_count
    shards = [0.0] * shard_count
    for value, load in tag.values.items():
        shards[value_hash(value, salt) % shard_count] += load
    spread: list[str] = []
    candidates, size_bytes = _large_values(tag, fair), 0
    while True:
        limit = _MAX_IMBALANCE * fair - (loads.total - sum(shards)) / shard_count
        busy = next((value for value in candidates if shards[value_hash(value, salt) % shard_count] > limit), None)
        if busy is None or (size_bytes := size_bytes + len(busy.encode())) > MAX_SPREAD_BYTES:
            return tuple(sorted(spread))
        candidates.remove(busy)
        spread.append(busy)
        shards[value_hash(busy, salt) % shard_count] -= tag.values[busy]


def _large_values(tag: TagLoad, fair: float) -> list[str]:
    """Return the values that may be spread, busiest first.

    A large share alone means nothing, because the first agent that reports has all of the load.
    """
    large = min(_OUTLIER_FACTOR * statistics.median_low(tag.values.values()), _MANY_VALUES)
    return [
        value
        for value, load in sorted(tag.values.items(), key=lambda item: (-item[1], item[0]))
        if load * _VALUES_PER_SHARD > fair and (load >= large or tag.series[value] >= _MANY_SERIES)
    ]

"""The database in which nodes store their metrics, which is ``_internal`` by default."""

from __future__ import annotations

import socket
from collections import defaultdict
from typing import TYPE_CHECKING

import numpy as np

from dsdbd.coordinator.writes.consistency import Consistency
from dsdbd.coordinator.writes.offload import run_or_offload
from dsdbd.inputs.series_names import series_of
from dsdbd.meta.commands import CreateDatabase, CreateRetentionPolicy, PolicySpec
from dsdbd.meta.state import hosts
from dsdbd.model.columns import Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.storage import Durability

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.statistics import StatisticsRow
    from dsdbd.coordinator.writes.points_writer import PointsWriter

_SeriesId = tuple[str, tuple[tuple[str, str], ...]]
"""The name and tags that identify a series of metrics."""
_POLICY = "monitor"
_HOUR_NS = 3600 * 10**9
_DURATION_NS = 7 * 24 * _HOUR_NS
_SHARD_GROUP_NS = 24 * _HOUR_NS


class MonitorDatabase:
    """Writes to ``[monitor] store-database``, using the retention policy and ``hostname`` tag of InfluxDB 1.x."""

    def __init__(self, node: LocalNode, writer: PointsWriter) -> None:
        self._node = node
        self._writer = writer
        self._name = node.config.monitor.store_database
        self._keys: dict[_SeriesId, bytes] = {}
        """The series keys of the previously stored metrics, cached because most of them recur."""
        self._tags = {"hostname": socket.gethostname(), "nodeID": node.addresses.tcp}

    async def store(
        self, metrics: Sequence[StatisticsRow], time_ns: int, durability: Durability = Durability.EXPENDABLE
    ) -> None:
        """Store this node's metrics, creating the database if it does not exist. Raises DSDBError."""
        await self._create_if_missing()
        points = await run_or_offload(len(metrics), self._points, metrics, time_ns)
        await self._writer.write(
            database=self._name,
            policy=_POLICY,
            points=points,
            consistency=Consistency.ONE,
            durability=durability,
        )

    def _points(self, metrics: Sequence[StatisticsRow], time_ns: int) -> list[Points]:
        """Convert metrics to points, with one table for each combination of name and fields."""
        alike: dict[tuple[str, ...], list[StatisticsRow]] = defaultdict(list)
        for one in metrics:
            alike[one.name, *one.values].append(one)
        known, self._keys = self._keys, {}
        return [self._rows(name, fields, rows, known, time_ns) for (name, *fields), rows in alike.items()]

    def _rows(
        self,
        name: str,
        fields: Sequence[str],
        rows: Sequence[StatisticsRow],
        known: Mapping[_SeriesId, bytes],
        time_ns: int,
    ) -> Points:
        values_by_series = {(name, tuple(one.tags.items())): one.values for one in rows}
        for series_id in values_by_series:
            self._keys[series_id] = known.get(series_id) or series_of(name, {**dict(series_id[1]), **self._tags}).key()
        columns = zip(fields, zip(*(values.values() for values in values_by_series.values()), strict=True), strict=True)
        return Points(
            name,
            [self._keys[series_id] for series_id in values_by_series],
            np.arange(len(values_by_series), dtype=np.int32),
            np.full(len(values_by_series), time_ns, dtype=np.int64),
            {field: _column(values) for field, values in columns},
        )

    async def _create_if_missing(self) -> None:
        metadata, most = self._node.metadata, self._node.config.meta.retention_autocreate_max_replicas
        known = metadata.state.databases.get(self._name)
        if known is None:
            terms = PolicySpec(_POLICY, _DURATION_NS, None, _SHARD_GROUP_NS)
            await metadata.propose(CreateDatabase(self._name, terms, max_replicas=most))
        elif _POLICY not in known.policies:
            nodes = hosts.count(metadata.state.data_nodes)
            copies = max(1, min(nodes, most) if most else nodes)
            await metadata.propose(CreateRetentionPolicy(self._name, _POLICY, _DURATION_NS, copies, _SHARD_GROUP_NS))


def _column(values: Sequence[float]) -> Column:
    if isinstance(values[0], float):
        return Column(FieldType.FLOAT, np.array(values, dtype=np.float64))
    return Column(FieldType.INTEGER, np.array(values, dtype=np.int64))

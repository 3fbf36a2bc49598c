"""Converts collectd packets to points, with the same naming scheme as InfluxDB 1.x."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from dsdbd.inputs.collectd.packet import BadPacket, ValueList, read_packet
from dsdbd.inputs.collectd.packet_security import AuthFile, SecurityLevel, open_packet
from dsdbd.inputs.rows import RowCollector
from dsdbd.inputs.samples import BadSample, SampleCollector, target_bytes, target_of
from dsdbd.inputs.series_names import series_of
from dsdbd.model.memo import Memo
from dsdbd.model.timestamps import MAX_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.inputs.message import Message
    from dsdbd.model.line_protocol.parsed import Parsed
    from dsdbd.model.samples import Target


class CollectdDecoder:
    """Decodes collectd packets, rejecting those that are malformed or below the minimum security level ``least``.

    ``types`` maps each collectd type to the names of its values. If ``joined`` is true, the values of one value list
    become a single point with one field per value (``parse-multivalue-plugin``).
    """

    def __init__(
        self, types: Mapping[str, tuple[str, ...]], auth: AuthFile, min_level: SecurityLevel, *, joined: bool
    ) -> None:
        self._types = types
        self._auth = auth
        self._min_level = min_level
        self._collector = _JoinedValues if joined else _SplitValues

    def __call__(self, messages: Sequence[Message]) -> Parsed:
        """Decode datagrams into points. Each error records the 1-based index of its datagram."""
        points = self._collector()
        refused = points.collected.refused
        for number, (packet, received_ns) in enumerate(messages, 1):
            try:
                lists = read_packet(open_packet(packet, self._auth, self._min_level))
            except BadPacket as error:
                refused.add(number, b"packet of %d bytes" % len(packet), str(error))
                continue
            for found in lists:
                try:
                    points.add(found, self._names(found), found.time_ns or received_ns)
                except BadSample as error:
                    refused.add(number, "/".join(found[:5]).encode(), str(error))
        return points.collected.parsed()

    def _names(self, found: ValueList) -> tuple[str, ...]:
        names = self._types.get(found.type)
        if names is None:
            raise BadSample(f'type "{found.type}" is not defined in typesdb')
        if len(names) != len(found.values):
            raise BadSample(
                f'type "{found.type}" has {len(names)} values in typesdb, but {len(found.values)} were received'
            )
        if found.time_ns > MAX_TIME_NS:
            raise BadSample("the timestamp is after the year 2262")
        if any(map(math.isinf, found.values)):
            raise BadSample("a value is infinite")
        return names


class _SplitValues:
    """Converts each collectd value to a separate point: ``PLUGIN_NAME,host=… value=…``."""

    def __init__(self) -> None:
        self.collected = SampleCollector()
        self._places: dict[tuple[str, ...], list[int]] = {}

    def add(self, found: ValueList, names: tuple[str, ...], time_ns: int) -> None:
        """Add one sample per value, skipping NaN. Raises BadSample if the names do not form a valid series."""
        series = found[:5]
        places = self._places.get(series)
        if places is None:
            places = self._places[series] = [self.collected.place(target) for target in _TARGETS[series, names]]
        for place, value in zip(places, found.values, strict=True):
            if not math.isnan(value):
                self.collected.add(place, time_ns, value)


class _JoinedValues:
    """Converts the values of each collectd reading to a single point: ``PLUGIN,host=… NAME=…,NAME=…``."""

    def __init__(self) -> None:
        self.collected = RowCollector()

    def add(self, found: ValueList, names: tuple[str, ...], time_ns: int) -> None:
        """Add the values of one collectd reading as one point, skipping NaN values."""
        fields = [(name, value) for name, value in zip(names, found.values, strict=True) if not math.isnan(value)]
        if fields:
            self.collected.add(series_of(found.plugin, _tags(found.host, *found[2:5])), time_ns, fields)


def _tags(host: str, instance: str, type_: str, type_instance: str) -> dict[str, str]:
    return {"host": host, "instance": instance, "type": type_, "type_instance": type_instance}


def _targets(values: tuple[tuple[str, str, str, str, str], tuple[str, ...]]) -> list[Target]:
    """Return the series in which each value of a collectd reading is stored. Raises BadSample."""
    (host, plugin, *rest), names = values
    return [target_of(f"{plugin}_{name}", _tags(host, *rest)) for name in names]


_TARGETS = Memo(_targets, lambda _, targets: 2 * sum(map(target_bytes, targets)))

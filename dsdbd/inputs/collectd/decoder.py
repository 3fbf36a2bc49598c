"""Makes points of packets, under the names that InfluxDB 1.x gives them."""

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
    """Decodes packets. A packet that cannot be read, or has less security than ``least``, gives no points.

    ``types``: the names of the values of each type; ``joined``: values that were read together become one point with a
    field each (``parse-multivalue-plugin``).
    """

    def __init__(
        self, types: Mapping[str, tuple[str, ...]], auth: AuthFile, least: SecurityLevel, *, joined: bool
    ) -> None:
        self._types = types
        self._auth = auth
        self._least = least
        self._collector = _JoinedValues if joined else _SplitValues

    def __call__(self, messages: Sequence[Message]) -> Parsed:
        """The points of some datagrams; refused parts have the number of their datagram."""
        points = self._collector()
        refused = points.collected.refused
        for number, (packet, received_ns) in enumerate(messages, 1):
            try:
                lists = read_packet(open_packet(packet, self._auth, self._least))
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
            raise BadSample(f'typesdb has no type "{found.type}"')
        if len(names) != len(found.values):
            raise BadSample(f'type "{found.type}" has {len(names)} values in typesdb, and {len(found.values)} came')
        if found.time_ns > MAX_TIME_NS:
            raise BadSample("its time is after the year 2262")
        if any(map(math.isinf, found.values)):
            raise BadSample("a value is infinite")
        return names


class _SplitValues:
    """A point for each value: ``PLUGIN_NAME,host=… value=…``."""

    def __init__(self) -> None:
        self.collected = SampleCollector()
        self._places: dict[tuple[str, ...], list[int]] = {}

    def add(self, found: ValueList, names: tuple[str, ...], time_ns: int) -> None:
        """Add values; raises BadSample where no point can have their names."""
        series = found[:5]
        places = self._places.get(series)
        if places is None:
            places = self._places[series] = [self.collected.place(target) for target in _TARGETS[series, names]]
        for place, value in zip(places, found.values, strict=True):
            if not math.isnan(value):
                self.collected.add(place, time_ns, value)


class _JoinedValues:
    """One point for the values of a list: ``PLUGIN,host=… NAME=…,NAME=…``."""

    def __init__(self) -> None:
        self.collected = RowCollector()

    def add(self, found: ValueList, names: tuple[str, ...], time_ns: int) -> None:
        """Add values."""
        fields = [(name, value) for name, value in zip(names, found.values, strict=True) if not math.isnan(value)]
        if fields:
            self.collected.add(series_of(found.plugin, _tags(found.host, *found[2:5])), time_ns, fields)


def _tags(host: str, instance: str, type_: str, type_instance: str) -> dict[str, str]:
    return {"host": host, "instance": instance, "type": type_, "type_instance": type_instance}


def _targets(values: tuple[tuple[str, str, str, str, str], tuple[str, ...]]) -> list[Target]:
    """Where each of some values goes. Raises BadSample."""
    (host, plugin, *rest), names = values
    return [target_of(f"{plugin}_{name}", _tags(host, *rest)) for name in names]


_TARGETS = Memo(_targets, lambda _, targets: 2 * sum(map(target_bytes, targets)))

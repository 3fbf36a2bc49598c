"""Decodes OpenTSDB's telnet protocol: ``put METRIC TIME VALUE [TAG=VALUE …]``."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.inputs.opentsdb.numbers import time_of, value_of
from dsdbd.inputs.samples import BadSample, SampleCollector, target_bytes, target_of
from dsdbd.model.memo import Memo

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.inputs.message import Message
    from dsdbd.model.line_protocol.parsed import Parsed
    from dsdbd.model.samples import Target

VERSION_REQUEST = b"version"
"""The only telnet command that the server replies to. It carries no sample."""


def decode_lines(messages: Sequence[Message]) -> Parsed:
    """Decode complete lines into samples. Commands other than ``put`` and ``version`` are rejected."""
    samples = SampleCollector()
    places: dict[tuple[bytes, bytes], int] = {}
    number = 0
    for data, _ in messages:
        for line in data.split(b"\n"):
            number += 1
            words = line.split(None, 4)
            if not words or words == [VERSION_REQUEST]:
                continue
            try:
                if len(words) < 4 or words[0] != b"put":
                    raise BadSample("expected: put METRIC TIME VALUE [TAG=VALUE ...]")
                time_ns, value = time_of(words[2]), value_of(words[3])
                names = words[1], words[4] if len(words) > 4 else b""
                place = places.get(names)
                if place is None:
                    place = places[names] = samples.place(_TARGETS[names])
            except BadSample as error:
                samples.refused.add(number, line.strip(), str(error))
                continue
            if value is not None:
                samples.add(place, time_ns, value)
    return samples.parsed()


def _target(words: tuple[bytes, bytes]) -> Target:
    """Return the series for an OpenTSDB metric and its tags. Raises BadSample.

    As in InfluxDB, malformed tags are ignored.
    """
    metric, tags = words
    pairs = (word.partition("=") for word in tags.decode(errors="replace").split())
    return target_of(metric.decode(errors="replace"), {name: value for name, _, value in pairs})


_TARGETS = Memo(_target, lambda words, target: sum(map(len, words)) + target_bytes(target))

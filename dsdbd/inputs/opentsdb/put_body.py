"""Decodes an OpenTSDB ``/api/put`` body, which is one JSON data point or an array of data points."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import msgspec

from dsdbd.errors import RequestError
from dsdbd.inputs.json_entries import check_entries
from dsdbd.inputs.opentsdb.numbers import time_of, value_of
from dsdbd.inputs.samples import BadSample, SampleCollector, target_of
from dsdbd.limits import MAX_KEY_BYTES

if TYPE_CHECKING:
    from dsdbd.model.line_protocol.parsed import Parsed

_MIN_BYTES_PER_POINT: Final = 30
_MIN_BYTES_PER_COMMA: Final = 6
_MAX_TAGS: Final = MAX_KEY_BYTES // len(",a=b")


def decode_put(body: bytes) -> Parsed:
    """Decode a decompressed body into samples. Each error contains the data point's JSON and 1-based index.

    Raises RequestError if the body is not a JSON object or array.
    """
    check_entries(body.count(b","), _MIN_BYTES_PER_COMMA, body)
    try:
        found = msgspec.json.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise RequestError(f"the body is not valid JSON: {error}") from None
    if not isinstance(found, dict | list):
        raise RequestError("expected JSON array or hash")
    points = [found] if isinstance(found, dict) else found
    check_entries(len(points), _MIN_BYTES_PER_POINT, body)
    samples = SampleCollector()
    for number, point in enumerate(points, 1):
        try:
            if not isinstance(point, dict):
                raise BadSample("a data point must be an object")
            time_ns, value = time_of(_text(point, "timestamp")), value_of(_text(point, "value"))
            metric, tags = point.get("metric"), point.get("tags") or {}
            if not isinstance(metric, str) or not isinstance(tags, dict):
                raise BadSample("a data point must have a metric, and its tags must be an object")
            if len(tags) > _MAX_TAGS:
                raise BadSample(f"{len(tags)} tags exceed the limit for a series")
            place = samples.place(target_of(metric, {name: _tag(tag) for name, tag in tags.items()}))
        except BadSample as error:
            samples.refused.add(number, msgspec.json.encode(point), str(error))
            continue
        if value is not None:
            samples.add(place, time_ns, value)
    return samples.parsed()


def _text(point: dict[str, Any], key: str) -> bytes:
    """Return a numeric property as bytes, accepting strings because some senders quote their numbers."""
    found = point.get(key)
    if isinstance(found, str):
        return found.encode()
    if found is None or isinstance(found, bool | dict | list):
        raise BadSample(f"{key} is not a number")
    return repr(found).encode()


def _tag(value: object) -> str:
    """Return a tag value as a string, accepting numbers because some senders do not quote them."""
    if value is None or isinstance(value, str):
        return value or ""
    if isinstance(value, dict | list):
        raise BadSample("a tag value cannot be an array or an object")
    return msgspec.json.encode(value).decode()

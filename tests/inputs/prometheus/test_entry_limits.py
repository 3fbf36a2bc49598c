"""A small request cannot expand to millions of parsed entries."""

import pytest

from dsdbd.errors import BodyTooLarge
from dsdbd.inputs.prometheus.write_request import RemoteWriteReader, RequestReader
from dsdbd.limits import MAX_REMOTE_WRITE_ENTRIES, MAX_REMOTE_WRITE_UNUSABLE
from dsdbd.model.histograms.messages import EncodedRequest2, TimeSeries2
from tests.helpers.tools import NOT_COMPILED
from tests.inputs.prometheus.requests import read, request_1, series

TOO_MANY = MAX_REMOTE_WRITE_ENTRIES + 1


@pytest.mark.parametrize("is_compiled", [True, False])
@pytest.mark.parametrize(
    ("version", "entry", "name"),
    [(2, b"\x22\x00", "symbols"), (2, b"\x2a\x00", "series"), (1, b"\x0a\x00", "series"), (1, b"\x1a\x00", "symbols")],
)
def test_millions_of_entries_are_rejected(is_compiled, version, entry, name):
    with pytest.raises(BodyTooLarge, match=f"has {TOO_MANY} {name}"):
        RemoteWriteReader(is_compiled=is_compiled).read(entry * TOO_MANY, version)


@pytest.mark.skipif(RequestReader is None, reason=NOT_COMPILED)
@pytest.mark.parametrize("part", [b"\x0a\x00", b"\x12\x00", b"\x22\x00"], ids=["labels", "samples", "histograms"])
def test_millions_of_empty_parts_are_rejected(part):
    with pytest.raises(BodyTooLarge, match="most of them are empty"):
        RemoteWriteReader().read(request_1(*[part * 1000] * (TOO_MANY // 1000 + 1)), 1)


def test_parsing_stops_after_many_unusable_series():
    with pytest.raises(BodyTooLarge, match="empty or invalid"):
        RemoteWriteReader().read(b"\x2a\x00" * (MAX_REMOTE_WRITE_UNUSABLE + 1), 2)
    assert read(2, *[b""] * 1000, series({"__name__": "up"}, (1, 1))).rows == 1


def test_series_with_countless_references_is_rejected_alone():
    valid = TimeSeries2(labels_refs=[1, 2], samples=[{"timestamp": 1}]).SerializeToString()
    invalid = TimeSeries2(labels_refs=[1, 2] * 100_000, samples=[{"timestamp": 1}]).SerializeToString()
    body = EncodedRequest2(symbols=[b"", b"__name__", b"up"], timeseries=[invalid, valid]).SerializeToString()
    parsed = RemoteWriteReader().read(body, 2)
    assert parsed.rows == 1 and "too many labels" in parsed.errors[0].reason

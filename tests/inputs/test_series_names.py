from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.inputs.series_names import series_of, series_of_labels
from dsdbd.model.line_protocol.line_reader import read_bodies
from dsdbd.model.line_protocol.parser import parse_lines
from dsdbd.model.metric_storage import original_label
from dsdbd.model.series import Series, parse_key
from tests.inputs.labels import label_sets
from tests.inputs.prometheus.requests import read
from tests.inputs.prometheus.requests import series as encoded


@pytest.mark.parametrize(
    ("tags", "expected"),
    [
        ({"b": "2", "a": "1"}, (("a", "1"), ("b", "2"))),
        ({"a": "", "": "x", "b": "2"}, (("b", "2"),)),
        ({"path": "C:\\temp\\", "text": "two\r\nlines"}, (("path", "C:\\temp"), ("text", "two  lines"))),
        ({"a": "\\"}, ()),
    ],
)
def test_tags(tags: dict[str, str], expected: tuple[tuple[str, str], ...]) -> None:
    assert series_of("m", tags) == Series("m", expected)


TEXTS = st.text(st.sampled_from('ab\\,= \r\n"é'), max_size=5)


@given(TEXTS, st.dictionaries(TEXTS, TEXTS, max_size=3))
def test_every_series_can_be_written_as_line_protocol(measurement: str, tags: dict[str, str]) -> None:
    series = series_of(f"m{measurement}", tags)
    assert parse_key(series.key()) == series
    (points,) = parse_lines(series.key() + b" v=1 1", precision="ns", default_time_ns=0).points
    assert points.series == [series.key()]


@pytest.mark.parametrize("value", ["#general", '{"a": "b=c"}', "C:\\ Label: x", "C:\\temp", "a\\,b", "\tx"])
def test_label_values_that_line_protocol_can_express_are_unchanged(value: str) -> None:
    assert series_of_labels("m", {"a": value}) == Series("m", (("a", value),))


@pytest.mark.slow
def test_labels_survive_series_keys_and_line_protocol() -> None:
    sent = label_sets(seed=35, count=4_000, metrics=1_500)
    keys = [series_of_labels(labels["__name__"], labels).key() for labels in sent]
    assert len(set(keys)) == len(sent)
    for labels, key in zip(sent, keys, strict=True):
        measurement, tags = parse_key(key)
        assert original_label(measurement) == labels["__name__"]
        assert {original_label(name): original_label(value) for name, value in tags} == labels
    for version in (1, 2):
        assert read(version, *[encoded(labels, (1, 1.0)) for labels in sent]).points.keys == keys
    body = b"".join(key + b" value=1 1\n" for key in keys)
    for parsed in (parse_lines(body, precision="ns", default_time_ns=0), read_bodies([(body, 0)], 1, [])):
        assert parsed.errors == ()
        assert {key for points in parsed.points for key in points.series} == set(keys)

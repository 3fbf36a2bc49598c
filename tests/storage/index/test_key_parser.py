"""Parsing series keys in bulk yields the same tags as parsing each key individually."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.model.series import Series, parse_key
from dsdbd.storage.index.key_parser import ParsedKeys, parse_uniform

NAMES = st.text('ab,= \\"\x01\x02\x03ü', min_size=1, max_size=4)
SERIES = st.builds(
    lambda measurement, tags: Series(measurement, tuple(sorted(tags.items()))),
    st.sampled_from(["m", "my m", "m,n"]),
    st.dictionaries(st.sampled_from(["a", "b c", "d=e"]), NAMES, min_size=1),
)


def series_of(group: ParsedKeys) -> dict[int, Series]:
    measurement = parse_key(group.prefix.encode()).measurement
    columns = [[values[code].as_py() for code in codes.tolist()] for values, codes in group.columns]
    return {
        position: Series(measurement, tuple(zip(group.names, tags, strict=True)))
        for position, tags in zip(group.positions.tolist(), zip(*columns, strict=True), strict=True)
    }


@pytest.mark.slow
@given(st.lists(SERIES, min_size=40, max_size=60, unique=True))
def test_bulk_parsing_matches_individual_parsing(series: list[Series]) -> None:
    keys = [one.key() for one in series]
    for group in parse_uniform(keys):
        for position, found in series_of(group).items():
            assert found == parse_key(keys[position])


@pytest.mark.parametrize("between", ["_", " ", ",", "=", "\\", '"'])
def test_escaped_keys_are_parsed_in_bulk(between: str) -> None:
    keys = [Series("my page", (("name", f"open{between}{number}"),)).key() for number in range(100)]
    (group,) = parse_uniform(keys)
    assert group.positions.tolist() == list(range(100))

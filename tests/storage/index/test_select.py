"""The index selects series by predicate and orders them by key."""

from __future__ import annotations

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagMatches, TagPredicate, matches
from dsdbd.model.series import Series, parse_key
from dsdbd.storage.index.series_index import SeriesIndex
from tests.helpers.examples import examples

tags = st.dictionaries(st.sampled_from("abc"), st.sampled_from(["x", "y", "xy", "z"]), max_size=3)
predicates = st.recursive(
    st.one_of(
        st.builds(TagEquals, st.sampled_from("abcd"), st.sampled_from(["", "x", "y", "q"]), st.booleans()),
        st.builds(TagMatches, st.sampled_from("abcd"), st.sampled_from(["x", "^$", ".*", "^x|z$"]), st.booleans()),
    ),
    lambda inner: st.one_of(
        st.builds(AllOf, st.lists(inner, max_size=3).map(tuple)),
        st.builds(AnyOf, st.lists(inner, max_size=3).map(tuple)),
    ),
    max_leaves=6,
)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(100))
@given(st.lists(tags, max_size=12), predicates)
def test_the_index_agrees_with_the_predicate(many: list[dict[str, str]], predicate: TagPredicate) -> None:
    index = SeriesIndex()
    index.numbers(Series("m", tuple(sorted(one.items()))).key() for one in many)
    chosen = index.select(predicate).tolist()
    assert chosen == [number for number, series in enumerate(map(parse_key, index.keys)) if matches(predicate, series)]
    ordered = [index.keys[number] for number in index.in_key_order(index.select(predicate)).tolist()]
    assert ordered == sorted(ordered) and len(ordered) == len(chosen)


def test_key_order_includes_newly_added_series() -> None:
    index = SeriesIndex()
    for count in (400, 800):
        index.numbers(b"m,a=%d" % (number * 7919 % 1000) for number in range(count))
        ordered = [index.keys[n] for n in index.in_key_order(np.arange(len(index), dtype=np.int64)).tolist()]
        assert ordered == sorted(ordered) and len(ordered) == len(index)

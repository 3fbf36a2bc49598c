"""The compiled and Python searches for forecast parameters return bit-identical results."""

from __future__ import annotations

import math

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.query.functions import holt_winters
from tests.helpers.examples import examples
from tests.helpers.tools import NOT_COMPILED

EPSILON = 1e-4
values = st.lists(st.floats(-50, 50) | st.integers(-3, 3).map(float) | st.just(math.nan), min_size=2, max_size=14)


@pytest.mark.skipif(holt_winters.minimise_error is holt_winters.search, reason=NOT_COMPILED)
@settings(max_examples=examples(60), deadline=None)
@given(values, st.lists(st.floats(-2, 2), min_size=6, max_size=11), st.integers(1, 60))
def test_compiled_search_matches_python(series: list[float], start: list[float], steps: int) -> None:
    series = [0.5, *series]
    found = [
        one(list(series), list(start), EPSILON, steps, lambda: None)
        for one in (holt_winters.minimise_error, holt_winters.search)
    ]
    assert repr(found[0]) == repr(found[1])

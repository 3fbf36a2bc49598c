"""The samples that replace a summary have the increase of the original counter."""

import itertools

import numpy as np
import pytest

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import ScanChunk, SeriesSet
from dsdbd.model.summaries import marker_columns, merge_states, states_of_points
from dsdbd.promql.reading.summaries import expand


def increases(values):
    return np.where(values[:, 1:] < values[:, :-1], values[:, 1:], np.diff(values)).sum(axis=1)


@pytest.mark.parametrize("length", [2, 3, 4, 5, 6])
def test_every_short_counter_keeps_its_increase(length):
    raw = np.array(list(itertools.product((0, 0.1, 0.3, 7, 1e6), repeat=length)))
    time_ns = np.arange(raw.size) * 10**9
    states = merge_states(
        states_of_points(Column(FieldType.FLOAT, raw.ravel()), time_ns), np.arange(0, raw.size, length)
    )
    fields = {"v": states["last"], **marker_columns("v", states)}
    chunk = ScanChunk(
        SeriesSet.of("m", []), np.zeros(1, np.int32), np.zeros(1, np.int64), states["time"].values, fields
    )

    found = expand(chunk, "v", "increase", (0, 2**62), lambda _: None)
    assert found.time_ns.tolist() == time_ns.tolist()
    values = found.fields["v"].values.reshape(raw.shape)
    assert (values[:, [0, -1]] == raw[:, [0, -1]]).all()
    np.testing.assert_allclose(increases(values), increases(raw), rtol=1e-9, atol=1e-9)

"""The samples that replace a summary have the increase of the original counter."""

import itertools

import numpy as np
import pytest

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import ScanChunk, SeriesSet
from dsdbd.promql.reading.selection import Selection
from dsdbd.promql.reading.summaries import estimate_samples
from dsdbd.query.downsampling.states import summary_columns
from dsdbd.query.downsampling.stretches import Stretches


def increases(values):
    return np.where(values[:, 1:] < values[:, :-1], values[:, 1:], np.diff(values)).sum(axis=1)


@pytest.mark.slow
@pytest.mark.parametrize("length", [2, 3, 4, 5])
def test_every_short_counter_keeps_its_increase(length):
    raw = np.array(list(itertools.product((0, 0.1, 0.3, 7, 1e6), repeat=length)))
    time_ns = np.arange(raw.size) * 10**9
    column, stretches = Column(FieldType.FLOAT, raw.ravel()), Stretches(np.arange(raw.size) % length == 0)
    with np.errstate(all="ignore"):
        fields = summary_columns("v", column, time_ns, stretches, np.zeros(raw.size, bool))
    fields["v"], runs = column.take(stretches.lasts), (np.zeros(1, np.int32), np.zeros(1, np.int64))
    chunk = ScanChunk(SeriesSet.of("m", []), *runs, time_ns[stretches.lasts], fields)

    (found,) = estimate_samples(chunk, "v", Selection((), 0, 2**40, "increase"))
    assert found.time_ns.tolist() == time_ns.tolist()
    values = found.fields["v"].values.reshape(raw.shape)
    assert (values[:, [0, -1]] == raw[:, [0, -1]]).all()
    np.testing.assert_allclose(increases(values), increases(raw), rtol=1e-9, atol=1e-9)

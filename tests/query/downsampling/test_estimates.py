"""Any values, however short or extreme, keep their aggregates when they are estimated from a summary."""

import numpy as np
import pyarrow as pa
import pytest

from dsdbd.model.columns import Column
from dsdbd.model.scan import ScanChunk, SeriesSet
from dsdbd.model.summary_details import DETAILS
from dsdbd.query.downsampling.states import summary_columns
from dsdbd.query.downsampling.stretches import Stretches
from dsdbd.query.logical_plan import Shape
from dsdbd.query.summaries.points import estimate_points

SHAPES = Shape(), Shape(variance=True), *(Shape(peaks=True, variance=n > 20, bucket_ns=n) for n in (1, 15, 45))


@pytest.mark.slow_except(seed=[6])
@pytest.mark.parametrize("has_details", [True, False], ids=["current", "0.3.0"])
@pytest.mark.parametrize("seed", range(24))
def test_aggregates_are_kept(seed, has_details):
    rng = np.random.default_rng(seed)
    counts = rng.integers(2, rng.choice([6, 40]), 300)
    size, starts = counts.sum(), counts.cumsum() - counts
    raw = (
        rng.choice([-1000, -3, -1, 0, 0, 1, 2, 7, 10**6], size) if seed % 3 else rng.integers(-1, 9, size).cumsum() % 97
    )
    raw = (raw, raw - 2**62, raw * 1e-30, raw * 1e100)[seed % 4]
    time_ns = rng.choice([(10,), (10, 10, 20), (1, 9, 30)][seed // 8], size).cumsum()
    column, stretches = Column.from_arrow(pa.array(raw)), Stretches(np.isin(np.arange(size), starts))
    with np.errstate(all="ignore"):
        states = summary_columns("v", column, time_ns, stretches, np.zeros(size, bool))
    fields = {name: one for name, one in states.items() if has_details or name.split("_")[3] not in DETAILS}
    fields["v"], runs = column.take(stretches.lasts), (np.zeros(1, np.int32), np.zeros(1, np.int64))
    chunk = ScanChunk(SeriesSet.of("m", []), *runs, time_ns[stretches.lasts], fields)
    for shape in SHAPES:
        (points,) = estimate_points(chunk, {"v": ("v", shape)}, (0, 2**62))
        found, ends = points.fields["v"].values, [*starts, *stretches.lasts]
        assert (np.diff(points.time_ns) > 0).all()
        assert (points.time_ns[ends] == time_ns[ends]).all()
        assert (found[ends] == raw[ends]).all()
        assert (stretches.low(found) == stretches.low(raw)).all()
        assert (stretches.high(found) == stretches.high(raw)).all()
        assert np.abs(stretches.total(found - raw)).max() <= 1e-9 * np.ptp(raw)
        assert not has_details or (np.sign(found) == np.sign(raw)).all()

"""Estimates the load of each tag value in local shards from a bounded sample of their rows."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import ScanRequest, SeriesSet
from dsdbd.model.tag_loads import MAX_SAMPLED_SERIES, LoadCounter, sample_by_load

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    import numpy.typing as npt

    from dsdbd.model.scan import MeasurementSummary
    from dsdbd.model.tag_loads import TagLoads
    from dsdbd.storage import StoredReader

_MAX_MEASUREMENTS = 200
_MAX_ROWS = 2_000_000
_MAX_OVERSHOOT = 8


def survey(readers: Sequence[StoredReader], now_ns: int, check_cancelled: Callable[[], None]) -> TagLoads:
    """Return the loads in the given shards. This blocks, so call it in a worker thread."""
    found = [(reader, *one) for reader in readers for one in reader.summaries(reader.measurements())]
    sizes = [sum(extent.rows for extent in summary.extents) for _, _, summary in found]
    counter, total = LoadCounter(), sum(sizes)
    for at, size, weight in zip(*sample_by_load(np.array(sizes, np.float64), _MAX_MEASUREMENTS), strict=True):
        check_cancelled()
        reader, name, summary = found[at]
        share = max(size / total, 1 / _MAX_MEASUREMENTS)
        series, rows = _estimated_rows(reader, name, summary, now_ns, int(_MAX_ROWS * share))
        if rows.any():
            chosen, loads, counts = sample_by_load(rows * weight * len(summary.fields), int(MAX_SAMPLED_SERIES * share))
            keys = SeriesSet(name, series.all_keys, series.numbers[chosen], {}).series_keys()
            counter.add_series(keys, loads, [count * weight for count in counts])
    return counter.result()


def _estimated_rows(
    reader: StoredReader, name: str, summary: MeasurementSummary, now_ns: int, goal_rows: int
) -> tuple[SeriesSet, npt.NDArray[np.float64]]:
    """Estimate the rows of each series from the latest time range that should have ``goal_rows`` rows.

    If the range has far more or far fewer rows, it is not representative, and all series count equally.
    """
    extents = summary.extents
    first_ns, last_ns = min(one.min_ns for one in extents), max(one.max_ns for one in extents)
    stored = sum(one.rows for one in extents)
    if stored > goal_rows:
        last_ns = now_ns if first_ns < now_ns < last_ns else last_ns
        first_ns = last_ns - (last_ns - first_ns) * goal_rows // stored
    request = ScanRequest(measurement=name, predicate=EVERY_SERIES, min_ns=first_ns, max_ns=last_ns, fields=())
    series, rows, scanned = None, np.zeros(0), 0
    for chunk in reader.scan(request):
        if series is None:
            series, rows = chunk.series, np.zeros(len(chunk.series))
        if chunk.series is series:
            np.add.at(rows, chunk.run_series, chunk.run_lengths())
        if (scanned := scanned + len(chunk)) > _MAX_OVERSHOOT * goal_rows:
            break
    # An extent is an upper bound, which may count each field of a row separately.
    expected, width = min(stored, goal_rows), len(summary.fields)
    if series is not None and expected / width / _MAX_OVERSHOOT <= rows.sum() <= _MAX_OVERSHOOT * goal_rows:
        return series, rows * stored / expected
    series = reader.series(name, EVERY_SERIES)
    return series, np.full(len(series), stored / width / max(len(series), 1))

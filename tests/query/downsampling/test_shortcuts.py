"""The shortcuts for evenly spaced points, complete rows and noisy values give the same summaries as the plain path."""

import numpy as np
import pytest

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.summary_fields import row_count_field
from dsdbd.query.downsampling import stretches, summarize
from tests.helpers.examples import by_profile
from tests.query.downsampling import signals
from tests.query.downsampling.signals import HOUR, SECOND, stored, summarized, table


def contents(tables):
    return repr(
        [(one.time_ns.tolist(), {key: own.to_arrow().to_pylist() for key, own in one.fields.items()}) for one in tables]
    )


@pytest.mark.parametrize("seed", range(by_profile(quick=6, full=60)))
def test_shortcuts_change_no_summary(store, monkeypatch, seed):
    rng, size, tables = np.random.default_rng(seed), 6000, []
    names = rng.choice(sorted(signals.measurements(rng, 1) | signals.states(rng, 1)), 2).tolist()
    for number in range(2):
        values = signals.measurements(rng, size) | signals.states(rng, size)
        # Each series has its own spacing, and its first or last interval can be too short for a summary.
        times = (np.arange(size) + 355) * (10 - 7 * number) * SECOND
        times += (rng.random(size) < 0.001 * (seed % 3 == 2)).cumsum() * 40 * SECOND
        tables.append(table(times, {name: values[name] for name in ("noise", *names)}, f"m,s={number}"))
    raw = stored(store, tables)
    found = summarized(raw)
    assert any(row_count_field(HOUR) in one.fields for one in found)

    field_sets = summarize._field_sets

    def with_empty_marker(chunk, fields, interval_ns):
        marker = {row_count_field(HOUR): Column.missing(FieldType.INTEGER, len(chunk))}
        return field_sets(chunk, fields | marker, interval_ns)

    monkeypatch.setattr(summarize, "_field_sets", with_empty_marker)
    monkeypatch.setattr(stretches.Stretches, "with_spacing", lambda self, _: self)
    monkeypatch.setattr(stretches, "_may_have_few_values", lambda *_: True)
    assert contents(summarized(raw)) == contents(found)


@pytest.mark.parametrize(("hours", "is_dedicated"), [(168, False), (672, True)])
def test_summaries_that_are_alone_get_their_own_file_unless_they_are_tiny(store, hours, is_dedicated):
    size = hours * 60
    raw = stored(store, [table(np.arange(size) * 60 * SECOND, {"v": np.random.default_rng(1).random(size)})])
    state = stored(store, summarized(raw)).spans[0].state
    assert state.catalog.fields.has_summaries
    assert (bool(state.segments()), bool(state.shared)) == (is_dedicated, not is_dedicated)

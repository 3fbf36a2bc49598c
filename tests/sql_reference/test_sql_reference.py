"""Random statements return the same results as in plain DuckDB."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.helpers.examples import by_profile
from tests.sql_reference.run import run

pytestmark = pytest.mark.slow

BATCH = by_profile(quick=40, full=100)
"""The number of statements between two changes of the data."""


@pytest.mark.parametrize(("seed", "nodes", "count"), [(2, 1, 2 * BATCH), (1, 3, BATCH)])
def test_results_match_plain_duckdb(tmp_path: Path, seed: int, nodes: int, count: int) -> None:
    report = run(seed, nodes, count, tmp_path, change_every=BATCH)
    assert not report.differences, "\n".join(report.differences)
    assert report.counts["aggregates"] > count / by_profile(quick=8, full=5)
    assert report.counts["limits"] > count / 50
    assert report.counts["rejected by both"] < count / 8

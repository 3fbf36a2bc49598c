"""Random statements return the same results as in plain DuckDB."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.sql_reference.run import run

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("seed", "nodes", "count"), [(2, 1, 200), (1, 3, 100)])
def test_results_match_plain_duckdb(tmp_path: Path, seed: int, nodes: int, count: int) -> None:
    report = run(seed, nodes, count, tmp_path)
    assert not report.differences, "\n".join(report.differences)
    assert report.counts["aggregates"] > count / 5
    assert report.counts["limits"] > count / 50
    assert report.counts["rejected by both"] < count / 8

"""The pruning checker accepts a partitioned cluster, and reports hidden points and a run without pruning."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdbd.coordinator.writes import shard_mapper
from tests.fault.broken import BREAKAGES
from tests.fault.checks.pruning import check_pruned
from tests.fault.workload.points import unique_lines
from tests.inprocess.cluster import InProcessCluster


def test_verdicts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with InProcessCluster(tmp_path) as cluster:
        node = cluster.add().start()

        def problems(database: str, partition: str) -> str:
            node.rows(f"CREATE DATABASE {database} WITH PARTITION {partition} SHARDS 3")
            assert node.write(unique_lines(0, 1, 0, 30), db=database).status == 204
            verdict = check_pruned([lambda text, **params: node.query(text, **params)["results"]], database, "writer")
            return "\n".join(verdict.problems)

        assert problems("good", "BY writer") == ""
        assert "no query" in problems("unpruned", "OFF")
        for name in ("placement_hash", "placement_by_value"):
            monkeypatch.setattr(shard_mapper, name, getattr(shard_mapper, name))  # undoes the breakage later
        BREAKAGES["misplace"]()
        assert "but 30 without pruning" in problems("broken", "BY writer")

"""Random operations produce the same query results as a dictionary of points."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

import pytest

from tests.helpers.examples import by_profile
from tests.model_based.run import PARTITION_NODES, Scenario, run

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

# Together these scenarios run every operation.
SCENARIOS = (
    Scenario(seed=66, nodes=1, thresholds="mixed", steps=42),
    Scenario(seed=156, nodes=1, thresholds="mixed", steps=28),
    Scenario(seed=11, nodes=1, thresholds="low", steps=33),
    Scenario(seed=911, nodes=1, thresholds="extreme", steps=15),
    Scenario(seed=24, nodes=1, thresholds="real", steps=12),
    Scenario(seed=1164, nodes=3, thresholds="mixed", steps=18),
    Scenario(seed=300, nodes=1, thresholds="low", steps=20),
    Scenario(seed=810, nodes=3, thresholds="mixed", steps=12),
)


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: "-".join(map(str, scenario)))
def test_query_results_match_the_model(scenario: Scenario, tmp_path: Path) -> None:
    assert run(scenario, tmp_path).total() == scenario.steps


def test_pruned_reads_of_partitioned_groups_match_the_model(tmp_path: Path) -> None:
    covered: Counter[str] = Counter()
    run(Scenario(4, PARTITION_NODES, "real", by_profile(quick=10, full=40)), tmp_path, covered=covered)
    assert set(+covered) >= {
        *("change_layout", "different tags", "spread values", "restore", "move_shards", "drop_shard", "undrop"),
        *("rename from the partition tag", "rename to the partition tag", "rename_partition_tag", "rename_tag_value"),
        *("summaries", "renamed summaries", "restored summaries"),
    }

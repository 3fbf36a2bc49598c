"""Random operations on real daemons produce the same query results as a dictionary of points."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.model_based.run import Scenario, run

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow

SCENARIOS = (
    Scenario(seed=1, nodes=1, thresholds="mixed", steps=60),
    Scenario(seed=2, nodes=1, thresholds="low", steps=60),
    Scenario(seed=3, nodes=1, thresholds="real", steps=40),
    Scenario(seed=4, nodes=3, thresholds="mixed", steps=40),
)


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: "-".join(map(str, scenario)))
def test_query_results_match_the_model(scenario: Scenario, tmp_path: Path) -> None:
    assert run(scenario, tmp_path).total() == scenario.steps

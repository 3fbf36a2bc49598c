"""Random statements return the same results as in InfluxDB."""

from __future__ import annotations

import pytest

from tests.helpers.examples import by_profile
from tests.reference.servers.influxd import needs_influxd
from tests.reference.servers.pair import Pair
from tests.reference.statements.generator import shrink, statements

SEED = 4
PART_SIZE = 100
PARTS = by_profile(quick=4, full=20)

pytestmark = [pytest.mark.slow, pytest.mark.debian, needs_influxd]


@pytest.mark.parametrize("part", range(PARTS))
def test_random_statements_match_influxdb(pair: Pair, part: int) -> None:
    report = []
    for statement in statements(SEED, (part + 1) * PART_SIZE)[-PART_SIZE:]:
        if pair.difference(statement):
            short = shrink(statement, lambda text: bool(pair.difference(text)))
            report.append(f"{short}\n    {pair.difference(short)}\n    from: {statement}")
    assert not report, f"{len(report)} of {PART_SIZE} differ:\n" + "\n".join(report)

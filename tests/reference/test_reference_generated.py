"""Random statements return the same results as in InfluxDB."""

from __future__ import annotations

import pytest

from tests.reference.servers.influxd import needs_influxd
from tests.reference.servers.pair import Pair
from tests.reference.statements.generator import shrink, statements

SEED = 4
COUNT = 2000
PARTS = 20

pytestmark = [pytest.mark.slow, pytest.mark.debian, needs_influxd]


@pytest.mark.parametrize("part", range(PARTS))
def test_random_statements_match_influxdb(pair: Pair, part: int) -> None:
    size = COUNT // PARTS
    report = []
    for statement in statements(SEED, COUNT)[part * size : (part + 1) * size]:
        if pair.difference(statement):
            short = shrink(statement, lambda text: bool(pair.difference(text)))
            report.append(f"{short}\n    {pair.difference(short)}\n    from: {statement}")
    assert not report, f"{len(report)} of {size} differ:\n" + "\n".join(report)

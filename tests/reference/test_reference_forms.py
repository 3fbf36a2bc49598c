"""Runs a sample of the reference statements with CSV, epoch timestamps, pretty-printed JSON and chunking."""

from __future__ import annotations

import pytest

from tests.helpers.examples import by_profile
from tests.reference.servers.compare import difference
from tests.reference.servers.influxd import needs_influxd
from tests.reference.servers.pair import Pair
from tests.reference.statements.notation import tables

SLOW = frozenset({"forecasts"})
STATEMENTS = [statement for rule in tables(exclude=SLOW) if not rule.parameters for statement in rule.statements]
THINNING = by_profile(quick=4, full=1)
EVERY = 67 * THINNING
FORMS = [
    ("application/csv", {}),
    ("application/csv", {"epoch": "ms"}),
    ("text/csv", {"chunked": "true", "chunk_size": "3"}),
    *(("application/json", {"epoch": epoch}) for epoch in ("ns", "u", "ms", "s", "m", "h")),
    ("application/json", {"pretty": "true"}),
    ("application/json", {"chunked": "true", "chunk_size": "2"}),
    ("application/json", {"chunked": "true", "chunk_size": "7", "epoch": "s"}),
]

pytestmark = [pytest.mark.slow, pytest.mark.debian, needs_influxd]


@pytest.mark.parametrize("number", range(len(FORMS)), ids=lambda number: f"{FORMS[number]}")
def test_responses_match_in_every_format(pair: Pair, number: int) -> None:
    accept, parameters = FORMS[number]
    # Skip statements whose JSON responses differ, because intended differences are defined only for JSON.
    sample = [statement for statement in STATEMENTS[number * THINNING :: EVERY] if not difference(*pair.ask(statement))]
    assert len(sample) > 50 / THINNING
    found = {statement: pair.difference(statement, accept, **parameters) for statement in sample}
    report = [f"{statement}\n    {where}" for statement, where in found.items() if where]
    assert not report, f"{len(report)} of {len(found)} differ:\n" + "\n".join(report)

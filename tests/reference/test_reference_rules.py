"""The statements in rules/ return the same results as in InfluxDB. There is one test per rule."""

from __future__ import annotations

import pytest

from tests.reference.servers.influxd import needs_influxd
from tests.reference.servers.pair import Pair
from tests.reference.statements.notation import RULES, Rule, tables

LEAST_STATEMENTS = 1500
MOST_OF_A_RULE = 24
"""The maximum number of statements tested per rule; ``python -m tests.reference`` runs all statements."""
TABLES = tables()

pytestmark = [pytest.mark.slow, pytest.mark.debian, needs_influxd]


@pytest.mark.parametrize("rule", TABLES, ids=lambda rule: rule.id)
def test_rule_statements_match_influxdb(pair: Pair, rule: Rule) -> None:
    found = {statement: pair.difference(statement, **rule.parameters) for statement in rule.sample(MOST_OF_A_RULE)}
    report = [f"{statement}\n    {difference}" for statement, difference in found.items() if difference]
    assert not report, f"{len(report)} of {len(found)} differ:\n" + "\n".join(report)


def test_rules_are_numerous_unique_and_cover_every_file() -> None:
    assert sum(len(rule.sample(MOST_OF_A_RULE)) for rule in TABLES) >= LEAST_STATEMENTS
    assert {rule.file for rule in TABLES} == {path.stem for path in RULES.glob("*.txt")}
    assert len({rule.id for rule in TABLES}) == len(TABLES)

"""Sequences of statements that change data have the same results as in InfluxDB; each has its own database."""

from __future__ import annotations

import pytest

from tests.reference.servers.compare import difference
from tests.reference.servers.influxd import needs_influxd
from tests.reference.servers.pair import Pair
from tests.reference.statements.dataset import Body
from tests.reference.statements.notation import MUTATIONS, Rule, read

SEQUENCES = [rule for path in sorted(MUTATIONS.glob("*.txt")) for rule in read(path, sequence=True)]

pytestmark = [pytest.mark.slow, pytest.mark.debian, needs_influxd]


def write_difference(pair: Pair, body: Body) -> str:
    """Write to both servers and return the first difference between the responses."""
    ours, theirs = pair.ours.try_write(body), pair.theirs.try_write(body)
    return difference(ours, theirs)


@pytest.mark.parametrize("rule", SEQUENCES, ids=lambda rule: rule.id)
def test_sequences_leave_equal_data(pair: Pair, rule: Rule) -> None:
    database = f"mutated_{SEQUENCES.index(rule)}"
    setup = f"create database {database}"
    assert pair.difference(setup) == ""
    report = []
    for step in rule.statements:
        text = step.replace("@db", database)
        if text.startswith("> "):
            found = write_difference(pair, Body(database, "", (text[2:],)))
        else:
            found = pair.difference(text, db=database)
        if found:
            report.append(f"{text}\n    {found}")
    assert pair.difference(f"drop database {database}") == ""
    assert not report, f"{len(report)} of {len(rule.statements)} differ:\n" + "\n".join(report)

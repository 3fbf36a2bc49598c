"""Intended differences from InfluxDB: the list matches the documentation, and each difference exists."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.reference.servers.compare import same_answer
from tests.reference.servers.influxd import needs_influxd
from tests.reference.servers.pair import Pair
from tests.reference.statements.intended import Intended, documented_rows
from tests.reference.statements.intended_table import INTENDED

REPOSITORY = Path(__file__).parents[2]
WITH_EXAMPLE = [entry for entry in INTENDED if entry.example]


def test_documentation_lists_the_same_differences() -> None:
    assert sorted(documented_rows()) == sorted(entry.row for entry in INTENDED)


def test_entries_without_example_reference_a_test() -> None:
    for entry in INTENDED:
        assert bool(entry.example) != bool(entry.proof), entry.row
        assert not entry.proof or (REPOSITORY / entry.proof).exists(), entry.proof


@pytest.mark.slow
@pytest.mark.debian
@needs_influxd
@pytest.mark.parametrize("entry", WITH_EXAMPLE, ids=lambda entry: entry.row)
def test_listed_differences_exist(pair: Pair, entry: Intended) -> None:
    ours, theirs = pair.ask(entry.example, **entry.parameters)
    assert not same_answer(ours, theirs), f"{entry.example} has equal answers: remove the row"
    assert entry.accepts(entry.example, ours, theirs), f"{ours.body[:500]!r}\n{theirs.body[:500]!r}"

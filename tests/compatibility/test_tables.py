"""Every recorded table gives the points of 0.4.0, or an error that suggests the same flags."""

import pytest

from tests.compatibility.accepted import accepted
from tests.compatibility.recorded_tables import recorded, result_of, unpack

TABLES = recorded()
CHANGED = [pair for entry in accepted("table", "0.4.0") for pair in entry["now"].items()]


@pytest.mark.parametrize("name", TABLES)
def test_table_has_its_recorded_outcome(name, tmp_path):
    table = TABLES[name]
    outcome, text = result_of(unpack(table, tmp_path), table["flags"])
    assert outcome == dict(CHANGED).get(name, table["outcome"]), (
        f'now."{name}" = "{outcome}"\nflags: {table["flags"]}\nbefore: {table["start"]}\nafter:  {text[:300]}'
    )


def test_every_accepted_difference_is_one():
    assert len(dict(CHANGED)) == len(CHANGED)
    assert all(TABLES[name]["outcome"] != outcome for name, outcome in CHANGED)

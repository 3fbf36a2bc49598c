"""Every recorded table gives the points of 0.4.0, or an error that suggests the same flags.

The flags that -dry-run prints give the same points without detection.
"""

from itertools import pairwise
from pathlib import Path

import pytest

from tests.cli.importing.tables.reading import printed_flags
from tests.compatibility.accepted import accepted
from tests.compatibility.recorded_tables import recorded, result_of, unpack

TABLES = recorded()
CHANGED = [pair for entry in accepted("table", "0.4.0") for pair in entry["now"].items()]
NEED_DETECTION = ("side_by_side/", "times/epoch_units_by_magnitude/", "csv_layouts/each_series_of_the_influx_shell")
"""Tables whose parts differ in their time columns, time units or types, which one set of flags cannot express."""


@pytest.mark.slow
@pytest.mark.parametrize("name", TABLES)
def test_table_has_its_recorded_outcome(name, tmp_path):
    table = TABLES[name]
    path = unpack(table, tmp_path)
    outcome, text, notes = result_of(path, ["-dry-run", *table["flags"]])
    assert outcome == dict(CHANGED).get(name, table["outcome"]), (
        f'now."{name}" = "{outcome}"\nflags: {table["flags"]}\nbefore: {table["start"]}\nafter:  {text[:300]}'
    )
    printed = printed_flags(notes)
    times = [word for pair in pairwise(table["flags"]) if pair[0] in ("-since", "-to") for word in pair]
    if str(path) in printed:
        assert result_of(path, [*printed[str(path)], *times])[:2] == (outcome, text), notes
    elif printed:
        for member, flags in printed.items():
            if (file := Path(member.partition(", sheet ")[0])).is_file():
                assert set(result_of(file, flags)[1].split("\n")) <= set(text.split("\n")), notes
    elif "cannot be switched off" in notes:
        assert name.startswith(NEED_DETECTION), notes
    else:
        assert ": time" not in notes or "annotated CSV" in notes, notes


def test_every_accepted_difference_is_one():
    assert len(dict(CHANGED)) == len(CHANGED)
    assert all(TABLES[name]["outcome"] != outcome for name, outcome in CHANGED)

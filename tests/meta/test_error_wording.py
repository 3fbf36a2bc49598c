"""Every reworded phrase occurs in a stored metadata error, and users see the new wording."""

from pathlib import Path

import pytest

from dsdbd.meta import refusals
from dsdbd.meta.error_wording import WORDING, for_display


@pytest.mark.parametrize("phrase", WORDING)
def test_reworded_phrase_occurs_in_a_stored_error(phrase):
    module = Path(refusals.__file__)
    assert any(phrase in path.read_text() for path in (module, *module.parent.glob("apply/*.py")))


def test_names_and_influxdb_errors_are_unchanged():
    assert for_display(refusals.name_taken("database", "d").message) == (
        "database d already exists: specify an unused name with AS to restore the dropped data"
    )
    assert for_display(refusals.database_not_found("d").message) == "database not found: d"

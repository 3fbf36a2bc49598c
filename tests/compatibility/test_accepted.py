"""Every accepted difference from a release is justified."""

from tests.compatibility.accepted import ACCEPTED, REASONS
from tests.live.released import RELEASES


def test_every_entry_has_one_reason():
    assert ACCEPTED.keys() <= {"replay", "table", "history", "test"}
    for one in (entry for entries in ACCEPTED.values() for entry in entries):
        (reason,) = one.keys() & set(REASONS)
        assert one[reason] and one["releases"] and set(one["releases"]) <= set(RELEASES), one
        assert reason != "removed_code" or one["step"] == "log_events", one
        assert reason != "option" or list(RELEASES)[-1] not in one["releases"], one

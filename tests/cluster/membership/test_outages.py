"""When a node counts as having outlived a peer."""

import pytest

from dsdbd.cluster.membership.outages import Outages


@pytest.fixture
def outages():
    found = Outages("own")
    found.note_alive("dead", 1)
    found.note_failed_probe("dead", 2)
    found.note_complete("last", 3)
    return found


@pytest.mark.parametrize(
    ("event", "arguments", "outlived"),
    [
        ("note_pause", (2, 10), ["dead"]),
        ("note_pause", (6, 10), []),
        ("note_alive", ("dead", 4), []),
        ("note_lost_data", ("last",), []),
        ("note_response", ("dead", 1, [], ["last"]), []),
    ],
)
def test_testimony_is_withdrawn(outages, event, arguments, outlived):
    getattr(outages, event)(*arguments)
    outages.note_failed_probe("dead", 11)
    assert outages.outlived_by("last") == outlived


def test_every_running_peer_must_testify_after_the_last_stall(outages):
    outages.note_response("a", 3, ["dead"], [])
    outages.note_response("b", 3, [], [])
    assert outages.has_outlived({"dead"}, ["a"])
    assert not outages.has_outlived({"dead"}, ["a", "b"])
    assert not outages.has_outlived({"dead", "b"}, ["a"])
    outages.note_pause(1, 5)
    assert not outages.has_outlived({"dead"}, ["a"])

"""When a node counts as having outlived a peer."""

import pytest

from dsdbd.cluster.membership.detection.outages import Outages


@pytest.fixture
def outages():
    found = Outages("own")
    found.note_alive("dead", 1)
    found.note_failed_probe("dead", 2)
    found.note_complete("last", 3, frozenset())
    return found


@pytest.mark.parametrize(
    ("event", "arguments", "outlived"),
    [
        ("note_pause", (2, 10), ["dead"]),
        ("note_pause", (6, 10), []),
        ("note_alive", ("dead", 4), []),
        ("note_lost_data", ("last",), []),
        ("note_response", ("dead", 1, {}, ["last"]), []),
    ],
)
def test_testimony_is_withdrawn(outages, event, arguments, outlived):
    getattr(outages, event)(*arguments)
    outages.note_failed_probe("dead", 11)
    assert list(outages.outlived_by("last")) == outlived


def test_every_running_peer_must_testify_after_the_last_stall(outages):
    outages.note_response("a", 3, {"dead": frozenset([1])}, [])
    outages.note_response("b", 3, {}, [])
    outages.note_response("c", 3, {"dead": frozenset([2])}, [])
    assert outages.outliving([1, 2, 3], {"dead"}, ["a", "c"]) == {3}
    assert not outages.outliving([3], {"dead"}, ["a", "b"])
    assert not outages.outliving([3], {"dead", "b"}, ["a"])
    assert outages.is_current({"dead"}, ["a"])
    assert not outages.is_current({"dead"}, ["a", "silent"])
    outages.note_pause(1, 5)
    assert not outages.is_current({"dead"}, ["a"])


def test_replica_must_have_been_up_to_date_once_after_each_stop(outages):
    outages.note_complete("node", 1, frozenset())
    outages.note_complete("node", 3, frozenset([1, 2]))
    outages.note_complete("node", 5, frozenset([2, 3]))
    outages.note_failed_probe("later", 4)
    assert outages.outlived_by("node") == {"dead": {2}, "later": {2, 3}}

"""The event history is bounded, and copies of it agree after they are merged."""

import random
import time

import msgspec
import pytest

from dsdbd.cluster.event_history import NODE_DOWN, NODE_UP, Event, EventHistory
from dsdbd.limits import MAX_EVENT_CHARACTERS, MAX_EVENTS_PER_KIND
from dsdbd.system.clock import SystemClock


def test_a_flood_displaces_only_the_oldest_of_its_kind():
    history = EventHistory(SystemClock())
    history.record("drop_database", "rare", time_ns=0)
    history.record("delete", "from a wrong clock", time_ns=2 * time.time_ns())
    for number in range(600):
        history.record("delete", str(number), time_ns=number)
    assert {one.message for one in history.since()} == {"rare", *map(str, range(600 - MAX_EVENTS_PER_KIND, 600))}


def test_a_flood_spares_the_events_of_other_users():
    history = EventHistory(SystemClock())
    for number in range(600):
        history.record("delete", "", time_ns=number, user="admin" if number < 4 else "job")
    assert {one.time_ns for one in history.since()} == {*range(4), *range(604 - MAX_EVENTS_PER_KIND, 600)}


def test_texts_are_short_encodable_and_without_secrets():
    history = EventHistory(SystemClock())
    history.record("backup", "x" * 470 + " https://me:Sesame" + "e" * 99 + "@host/" + "y" * 9999, database="\ud800")
    (event,) = history.since()
    assert len(event.message) == MAX_EVENT_CHARACTERS and b"Sesame" not in msgspec.json.encode(event)


@pytest.mark.parametrize("seed", range(20))
def test_observers_agree_on_the_first_report_of_each_event(seed):
    chance, histories, expected = random.Random(seed), [EventHistory(SystemClock()) for _ in range(4)], set()
    for step in range(0, 6000, 300):
        observers = chance.sample(histories, chance.randint(1, 4))
        for start, kind in ((step, NODE_DOWN), (step + 100, "leader_change"), (step + 200, NODE_UP)):
            times = sorted(chance.sample(range(start, start + 100), len(observers)))
            expected.add((times[0], kind))
            for history, time_ns in zip(observers, times, strict=True):
                history.merge([Event(str(step if kind == "leader_change" else time_ns), time_ns, kind, "", "n")])
                chance.choice(observers).merge(history.since())
    for history in histories:
        for other in chance.sample(histories, 4):
            history.merge(other.since())
        assert sorted((one.time_ns, one.kind) for one in history.since()) == sorted(expected)

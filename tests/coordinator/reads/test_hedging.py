"""When a second replica is asked, and whose response is used."""

import asyncio

import pytest

from dsdbd.coordinator.reads.hedging import Hedging
from tests.inprocess.cluster import run_simulated


async def respond(seconds, value):
    await asyncio.sleep(seconds)
    if isinstance(value, Exception):
        raise value
    return value


def read(hedging, first_s, second_s=0.01, *, owner=1, kind="select", first="first", second=("second",)):
    return hedging.read(owner, kind, respond(first_s, first), lambda: second and respond(second_s, second))


def test_the_earlier_successful_response_is_used():
    async def check():
        for first_s, second_s, options, expected, sent in [
            (0.19, 0.001, {}, ["first"], 0),
            (0.25, 0.01, {}, ("second",), 1),
            (0.25, 0.1, {}, ["first"], 1),
            (0.25, 0.01, {"second": OSError()}, ["first"], 1),
            (0.25, 0.01, {"second": None}, ["first"], 0),
        ]:
            hedging = Hedging()
            assert await read(hedging, first_s, second_s, **options) == expected
            await asyncio.sleep(0.02)
            assert asyncio.all_tasks() == {asyncio.current_task()}, "the other read is cancelled"
            assert hedging.counters == {"sent": sent, "won": expected == ("second",)}
        for first_s in (0.1, 0.3):
            with pytest.raises(TimeoutError):
                await read(Hedging(), first_s, 5, first=TimeoutError())

    run_simulated(check())


def test_an_owner_is_avoided_for_ten_seconds_if_another_was_four_times_as_fast():
    async def check():
        hedging = Hedging()
        await asyncio.sleep(50)
        await read(hedging, 9, 0.07, owner=1)
        await read(hedging, 9, 0.06, owner=2)
        await asyncio.sleep(9.9)
        assert [hedging.was_late(owner) for owner in (1, 2, 3)] == [False, True, False]
        await asyncio.sleep(0.2)
        assert not hedging.was_late(2)

    run_simulated(check())


def test_a_read_is_late_if_it_takes_four_times_as_long_as_recent_reads_of_its_kind():
    async def sent_after(durations_s, first_s, kind="select"):
        hedging = Hedging()
        for one_s in durations_s:
            await read(hedging, one_s, second=None)
        await read(hedging, first_s, kind=kind)
        return hedging.counters["sent"]

    async def check():
        assert [await sent_after([1] * 20, first_s) for first_s in (3.9, 4.1)] == [0, 1]
        assert [await sent_after([1], first_s) for first_s in (0.7, 0.9)] == [0, 1]
        assert await sent_after([1], 0.3, "schema") == 1

    run_simulated(check())


def test_useless_hedges_are_limited_to_four_and_then_to_one_in_twenty_reads():
    async def check():
        hedging = Hedging()
        await asyncio.gather(*(read(hedging, 1, 5, kind=str(at)) for at in range(10)))
        assert hedging.counters["sent"] == 4
        for at in range(50):
            await read(hedging, 1, 5, kind=f"later {at}")
        assert hedging.counters["sent"] == 6

    run_simulated(check())


def test_hedges_that_help_are_not_limited():
    async def check():
        hedging = Hedging()
        for owner in range(8):
            assert await read(hedging, 9, owner=owner) == ("second",)
        assert len(set(await asyncio.gather(*(read(hedging, 9, owner=0) for _ in range(8))))) == 1
        await asyncio.gather(*(read(hedging, 1, 5, owner=9) for _ in range(10)))
        assert hedging.counters == {"sent": 20, "won": 16}

    run_simulated(check())

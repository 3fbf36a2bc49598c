"""The order in which waiting statements get a slot."""

import asyncio

from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.sql.execution.worker_pool import Slots


async def queue_up(slots, clients, served):
    async def statement(client):
        await slots.acquire(client, Cancellation())
        served.append(client)
        slots.release()

    tasks = [asyncio.create_task(statement(client)) for client in clients]
    await asyncio.sleep(0)
    return tasks


def test_clients_are_served_in_turn():
    async def run():
        slots, served = Slots(1), []
        await slots.acquire("a", Cancellation())
        tasks = await queue_up(slots, "aaaabbc", served)
        slots.release()
        await asyncio.gather(*tasks)
        return "".join(served)

    assert asyncio.run(run()) == "abcabaa"


def test_slot_is_not_lost_when_waiting_clients_leave():
    async def run():
        slots, served = Slots(1), []
        await slots.acquire("a", Cancellation())
        tasks = await queue_up(slots, "abcd", served)
        tasks[0].cancel()  # before its turn
        slots.release()
        tasks[1].cancel()  # at its turn
        tasks[3].cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        assert not slots.has_waiting
        await asyncio.wait_for(slots.acquire("e", Cancellation()), 10)
        return served

    assert asyncio.run(run()) == ["c"]

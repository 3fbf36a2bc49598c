"""The order in which tenants get slots, and who may use the spare ones."""

import asyncio

from dsdbd.cluster.load.fair_slots import FairSlots
from dsdbd.system.process.query_job import Tenant


async def queue_up(slots, names, served):
    async def use(name):
        await slots.acquire(Tenant(*name))
        served.append(name)
        slots.release(Tenant(*name))

    tasks = [asyncio.create_task(use(name)) for name in names]
    await asyncio.sleep(0)
    return tasks


def test_users_take_turns_and_then_their_databases():
    async def run():
        slots, served = FairSlots(1), []
        await slots.acquire(Tenant())
        tasks = await queue_up(slots, ["a1", "a1", "a2", "a3", "b1", "b1", "c1"], served)
        slots.release(Tenant())
        await asyncio.gather(*tasks)
        return " ".join(served)

    assert asyncio.run(run()) == "a1 b1 c1 a2 b1 a3 a1"


def test_slot_is_not_lost_when_waiting_clients_leave():
    async def run():
        slots, served = FairSlots(1), []
        await slots.acquire(Tenant())
        tasks = await queue_up(slots, "abcd", served)
        tasks[0].cancel()  # before its turn
        slots.release(Tenant())
        tasks[1].cancel()  # at its turn
        tasks[3].cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        assert not slots.has_waiting and not slots.held.total
        return served

    assert asyncio.run(run()) == ["c"]


def test_spare_slots_go_only_to_tenants_below_their_share():
    def taken(*names):
        slots = FairSlots(8, spare=8)
        return [sum(slots.try_acquire(Tenant(*name)) for _ in range(20)) for name in names]

    assert taken("a1", "b1", "c1", "d1", "e1") == [8, 4, 3, 1, 0]
    assert taken("a1", "a2", "a3", "b1") == [8, 4, 0, 4]

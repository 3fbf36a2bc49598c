"""Which queries the scheduler pauses, in simulated time."""

import asyncio
from collections import Counter

import pytest

from dsdbd.cluster.load.query_scheduler import QueryScheduler
from dsdbd.system.process.query_job import Tenant
from tests.inprocess.cluster import run_simulated

ANALYST, VIEWER = Tenant("analyst", "d"), Tenant("viewer", "d")


async def with_reports(*tenants):
    scheduler = QueryScheduler(2, lambda: False)
    reports = [scheduler.begin(tenant) for tenant in tenants]
    for job in reports:
        scheduler.note_work(job, 1)
    await asyncio.sleep(1)
    return scheduler, reports


def running(jobs):
    return [job for job in jobs if job.gate is None]


def test_reports_pause_only_while_the_node_is_shared():
    async def scenario():
        scheduler, reports = await with_reports(*[ANALYST] * 4)
        assert running(reports) == reports
        panel = scheduler.begin(VIEWER)
        scheduler.note_work(panel, 1)
        assert running([panel, *reports]) == [panel]
        await asyncio.sleep(0.5)
        assert len(running(reports)) == 1 and running([panel]), "a long query has no priority"
        scheduler.end(panel)
        await asyncio.sleep(40)
        assert running(reports) == reports

    run_simulated(scenario())


def test_new_reports_do_not_pause_a_running_panel():
    async def scenario():
        scheduler, _ = await with_reports()
        scheduler.note_work(panel := scheduler.begin(VIEWER), 1)
        await asyncio.sleep(0.03)
        for job in (reports := [scheduler.begin(ANALYST) for _ in range(40)]):
            scheduler.note_work(job, 1)
        assert running([panel])
        await asyncio.sleep(0.06)
        assert running([panel, *reports]) == [panel]

    run_simulated(scenario())


@pytest.mark.slow
def test_incessant_panels_leave_half_of_the_time():
    async def scenario():
        scheduler, reports = await with_reports(ANALYST)
        turns = 0
        for _ in range(2000):
            panel = scheduler.begin(VIEWER)
            turns += len(running(reports))
            await asyncio.sleep(0.005)
            scheduler.end(panel)
        assert 600 < turns < 1200

    run_simulated(scenario())


def test_the_databases_of_a_user_get_equal_turns():
    async def scenario():
        _, reports = await with_reports(Tenant("analyst", "other"), *[ANALYST] * 5)
        turns = Counter()
        for _ in range(300):
            turns.update(running(reports))
            await asyncio.sleep(0.03)
        assert set(turns) == set(reports) and 120 < turns[reports[0]] < 180

    run_simulated(scenario())

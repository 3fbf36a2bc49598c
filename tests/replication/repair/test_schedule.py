"""When replicas are compared, and which of them are clean."""

from __future__ import annotations

import random
import sys
import threading

import pytest

from dsdbd.model.predicate import TagEquals
from dsdbd.replication.repair.comparison import tombstone_id
from dsdbd.replication.repair.schedule import (
    COST_SHARE,
    HANDOFF_TURNS,
    LOW_PRIORITY_INTERVAL_FACTOR,
    MAX_VERSION,
    ComparisonResult,
    RepairSchedule,
    newest_first,
)
from dsdbd.storage.blocks.tombstone import Tombstone

EQUAL = ComparisonResult(complete=True, equal=True, took_s=0.0, shared_tombstones=frozenset())
MORE = ComparisonResult(complete=True, equal=False, took_s=0.0, shared_tombstones=frozenset())


def schedule(others: dict[int, list[int]], now_s: float = 0.0) -> RepairSchedule:
    made = RepairSchedule(10.0)
    made.set_pairs(others, now_s)
    return made


def test_pairs_are_compared_initially_periodically_and_sooner_if_unequal() -> None:
    plan = schedule({1: [3, 4], 2: [4]})
    assert plan.due(0.0) == {3: [1], 4: [1, 2]}
    plan.record_result((1, 3), EQUAL, 1.0)
    plan.record_result((1, 4), MORE, 1.0)
    plan.record_failure((2, 4), 1.0)
    assert plan.due(1.9) == {}
    assert plan.next_due_s() == 2.0
    assert plan.due(2.0) == {4: [1, 2]}
    for turn in range(10):
        plan.record_result((1, 4), MORE, 100.0 * turn)
    assert plan.due(909.9).get(4, []) == [2], "replicas that stay unequal are compared no more often than others"
    assert plan.due(910.0) == {3: [1], 4: [1, 2]}


def test_expensive_comparisons_are_rarer_but_run_when_node_recovers() -> None:
    plan = schedule({1: [3]})
    plan.record_result((1, 3), EQUAL._replace(took_s=4.0), 0.0)
    assert plan.due(COST_SHARE * 4.0 - 0.1) == {}
    assert plan.due(COST_SHARE * 4.0) == {3: [1]}
    plan.suspect(20.0, node=4)
    assert plan.due(20.0) == {}
    plan.suspect(20.0, node=3)
    assert plan.due(20.0) == {3: [1]}


def test_internal_metrics_shards_are_compared_rarely_unless_suspect() -> None:
    plan = schedule({1: [3], 2: [3]})
    plan.set_pairs({1: [3], 2: [3]}, 0.0, seldom={2})
    plan.record_result((1, 3), EQUAL, 0.0)
    plan.record_result((2, 3), EQUAL, 0.0)
    assert plan.due(10.0) == {3: [1]}
    assert plan.due(10.0 * LOW_PRIORITY_INTERVAL_FACTOR) == {3: [1, 2]}
    plan.suspect(20.0, node=3)
    assert plan.due(20.0) == {3: [1, 2]}
    plan.record_result((2, 3), MORE, 20.0)
    assert plan.due(30.0) == {3: [1, 2]}, "replicas that differ are compared as soon as any"


@pytest.mark.parametrize("count", [100, 2000])
def test_unchanged_pairs_take_turns_at_a_constant_rate(count: int) -> None:
    plan = schedule({3 * shard: [3] for shard in range(count)})
    rounds = []
    for now_s in range(count // 10 + 1):
        if due := plan.due(now_s).get(3, []):
            rounds.append(due)
        for shard in due:
            plan.record_result((shard, 3), EQUAL, now_s + shard / 10_000)
    assert {len(due) for due in rounds[1:]} == {100}
    assert sorted(shard for due in rounds[1:] for shard in due) == rounds[0]


def test_a_changed_shard_does_not_wait_for_its_turn() -> None:
    plan = schedule({shard: [3] for shard in range(2000)})
    plan.note_change(7)
    for shard in range(2000):
        plan.record_result((shard, 3), EQUAL, 0.0)
    plan.note_change(8)
    assert not plan.due(9.0) and {7, 8, 9} & set(plan.due(10.0)[3]) == {7, 8}
    assert not plan.due(10.0, without={3}) and plan.next_due_s(without={3}) is None


def test_the_newest_suspect_shards_do_not_share_a_request_with_older_ones() -> None:
    ends = {1: 10, 2: 50, 3: 50, 4: 40, 5: 30, 6: 20}
    assert list(newest_first(ends, ends, 128)) == [[2, 3], [4, 5], [6, 1]]
    assert list(newest_first(ends, (), 4)) == [[2, 3, 4, 5], [6, 1]]


def test_a_replica_is_unverified_only_until_it_is_first_clean() -> None:
    assert RepairSchedule(10.0).unverified() is None
    plan = schedule({1: [3], 2: [3], 4: [], 5: [3]})
    assert plan.unverified() == {1, 2, 5}
    plan.record_result((1, 3), MORE, 0.0)
    plan.suspect(1.0)
    plan.set_pairs({1: [3], 2: [3], 6: [3]}, 2.0)
    assert plan.unverified() == {2}


def test_replicas_are_listed_after_an_outage_until_they_are_clean() -> None:
    plan = schedule({1: [3], 2: [3], 4: [], 5: [3]})
    plan.suspect(0.0, shards={1})
    assert not plan.after_outage
    plan.suspect(1.0)
    assert plan.after_outage == {1, 2, 5}
    plan.record_complete(1)
    plan.set_pairs({1: [3], 2: [3]}, 2.0)
    assert plan.after_outage == {2}


def test_repair_defers_to_pending_hints_for_limited_time() -> None:
    plan = schedule({1: [3]})
    assert not plan.leave_to_handoff((1, 3), 0, 0.0)
    turns, queued_bytes = 0, 100
    while plan.leave_to_handoff((1, 3), queued_bytes, float(turns)):
        turns += 1
        queued_bytes = max(50, queued_bytes - 10)
        assert plan.due(turns - 0.5) == {}
        assert plan.due(float(turns)) == {3: [1]}
    assert turns == 6 + HANDOFF_TURNS, "as long as they get less, and a little longer"
    plan.record_result((1, 3), EQUAL, 50.0)
    assert plan.leave_to_handoff((1, 3), queued_bytes, 60.0)


@pytest.mark.parametrize(("others", "needed"), [([], 0), ([3], 1), ([3, 4], 1), ([3, 4, 5], 2), ([3, 4, 5, 6], 2)])
def test_replica_is_clean_after_comparison_with_majority(others: list[int], needed: int) -> None:
    plan = schedule({1: others})
    for done, node in enumerate(others):
        assert plan.is_clean(1) == (done >= needed)
        plan.record_result((1, node), MORE, 1.0)
    assert plan.is_clean(1)
    plan.suspect(2.0)
    assert plan.is_clean(1) == (needed == 0)
    assert plan.is_clean(2), "it has just been created"


def test_replicas_created_while_the_node_runs_are_clean() -> None:
    assert not RepairSchedule(10.0).is_clean(1)
    plan = schedule({1: [3]})
    plan.set_pairs({1: [3], 2: [3]}, 1.0)
    assert (plan.is_clean(1), plan.is_clean(2)) == (False, True)
    assert not plan.all_clean()
    plan.record_difference((2, 3))
    assert not plan.is_clean(2)
    plan.set_pairs({2: [5]}, 2.0)
    assert not plan.is_clean(2), "the new owner may have the rows that differed"
    assert plan.due(2.0) == {5: [2]}, "a removed shard is not compared any more"


def test_suspect_replica_is_clean_only_after_full_comparison() -> None:
    plan, pair = schedule({1: [3]}), (1, 3)
    assert plan.needs_full_comparison(pair), "after a start every replica is suspect"
    plan.record_result(pair, EQUAL._replace(bounded=True), 1.0)
    assert not plan.is_clean(1)
    plan.record_result(pair, EQUAL, 2.0)
    assert plan.is_clean(1) and not plan.needs_full_comparison(pair)
    plan.record_result(pair, MORE._replace(bounded=True), 3.0)
    assert plan.is_clean(1), "nothing was lost, and the newest writes are on their way"
    plan.suspect(4.0, shards={1})
    assert plan.needs_full_comparison(pair) and not plan.is_clean(1)
    plan.set_pairs({1: [3], 2: [3]}, 5.0)
    assert not plan.needs_full_comparison((2, 3)), "a new replica has lost nothing"


def test_suspicion_raised_during_comparison_persists() -> None:
    plan, pair = schedule({1: [3]}), (1, 3)
    before = plan.suspicions(pair)
    plan.suspect(1.0, shards={1})
    plan.record_result(pair, EQUAL._replace(suspicions=before), 2.0)
    assert not plan.is_clean(1)
    assert plan.due(2.0) == {3: [1]}, "it is compared again at once"
    plan.record_result(pair, EQUAL._replace(suspicions=plan.suspicions(pair)), 3.0)
    assert plan.is_clean(1)


def test_rejected_writes_mark_replica_dirty_with_rate_limited_comparisons() -> None:
    plan, pair = schedule({1: [3], 2: [3]}), (1, 3)
    for shard in (1, 2):
        plan.record_result((shard, 3), EQUAL, 0.0)
    plan.suspect_after_failed_write(1, 5.0)
    assert (plan.is_clean(1), plan.is_clean(2)) == (False, True)
    assert plan.due(5.9) == {} and plan.due(6.0) == {3: [1]}
    looks = 0
    for tenth in range(60, 360):
        now_s = tenth / 10
        if 1 in plan.due(now_s).get(3, []):
            looks += 1
            before = plan.suspicions(pair)
            plan.suspect_after_failed_write(1, now_s)
            plan.record_result(pair, EQUAL._replace(suspicions=before), now_s)
        plan.suspect_after_failed_write(1, now_s)
        assert not plan.is_clean(1)
    assert 2 <= looks <= 7, "refusals that go on do not make it compare without a pause"
    plan.record_result(pair, EQUAL._replace(suspicions=plan.suspicions(pair)), 40.0)
    assert plan.is_clean(1)
    plan.suspect_after_failed_write(9, 41.0)  # a shard that this node does not own


def test_tombstones_are_settled_once_every_owner_has_them() -> None:
    first, second = Tombstone("m", None, 0, 9, 10), Tombstone("n", None, 0, 9, 20)
    plan = schedule({1: [3, 4], 2: []})
    assert plan.settled_tombstone_version(9, [first]) == 0, "nothing is known of the shard"
    assert plan.settled_tombstone_version(2, [first]) == MAX_VERSION, "there is no other owner"
    assert plan.settled_tombstone_version(1, [first, second]) == 9
    plan.record_result(
        (1, 3), EQUAL._replace(shared_tombstones=frozenset({tombstone_id(first), tombstone_id(second)})), 1.0
    )
    assert plan.settled_tombstone_version(1, [first, second]) == 9
    plan.record_result((1, 4), EQUAL._replace(shared_tombstones=frozenset({tombstone_id(first)})), 1.0)
    assert plan.settled_tombstone_version(1, [first, second]) == 19
    assert plan.settled_tombstone_version(1, [first]) == MAX_VERSION
    late = Tombstone("m", TagEquals("host", "a"), 0, 9, 5)
    assert plan.settled_tombstone_version(1, [first, late]) == 4, "one that came since is not known to be elsewhere"
    plan.set_pairs({1: [3, 4, 5]}, 2.0)
    assert plan.settled_tombstone_version(1, [first]) == 9, "a new owner is not known to have it"


def test_is_clean_is_thread_safe_while_owners_change() -> None:
    schedule, stop = RepairSchedule(1.0), threading.Event()
    failures: list[BaseException] = []

    def ask() -> None:
        try:
            while not stop.is_set():
                for shard in range(50):
                    schedule.is_clean(shard)
                    schedule.settled_tombstone_version(shard, ())
        except BaseException as error:
            failures.append(error)

    schedule.set_pairs(dict.fromkeys(range(50), (1,)), 0.0)
    thread = threading.Thread(target=ask)
    thread.start()
    before_s = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        for turn in range(300):
            schedule.set_pairs(dict.fromkeys(range(50), (2 + turn % 3, 9)), 0.0)
    finally:
        sys.setswitchinterval(before_s)
        stop.set()
        thread.join()
    assert failures == []


def pauses(plan: RepairSchedule, *results: ComparisonResult | None) -> list[float | None]:
    """Record results at time 0, where None is a failure, and return the due time after each."""
    found = []
    for result in results:
        if result is None:
            plan.record_failure((1, 3), 0.0)
        else:
            plan.record_result((1, 3), result._replace(suspicions=plan.suspicions((1, 3))), 0.0)
        found.append(plan.next_due_s())
    return found


def test_retry_delay_doubles_until_replicas_are_equal_or_suspect() -> None:
    plan = schedule({1: [3]})
    assert pauses(plan, None, MORE, None, MORE, None, EQUAL, None) == [1, 2, 4, 8, 10, 10, 1]
    plan.suspect(0.0)
    assert pauses(plan, None, EQUAL) == [1, 10]
    assert pauses(plan, *[MORE._replace(took_s=1.25)] * 4) == [12.5, 12.5, 12.5, 1.25 * COST_SHARE]
    slower = RepairSchedule(20.0)
    slower.set_pairs({1: [3]}, 0.0)
    slower.record_result((1, 3), EQUAL, 3.9)
    assert slower.next_due_s() == 22


def test_only_an_urgent_suspicion_repeats_a_comparison_at_once() -> None:
    plan = schedule({1: [3]})
    plan.suspect(0.0)
    assert plan.suspicions((1, 3)) == 1
    for due_s in (0, 6):
        plan.record_result((1, 3), EQUAL, 5.0)
        assert plan.next_due_s() == due_s


def test_light_suspicion_changes_only_the_number_of_unequal_replicas() -> None:
    plan = schedule({1: [3], 2: [3], 4: [3]})
    plan.record_result((1, 3), EQUAL, 0.0)
    assert plan.unequal_count() == 2
    plan.suspect(1.0, lightly=True)
    assert (plan.is_clean(1), plan.is_clean(2), plan.unequal_count()) == (True, False, 3)


def test_results_for_a_removed_replica_are_ignored() -> None:
    plan, pair = schedule({}), (1, 3)
    plan.record_difference(pair)
    assert pauses(plan, EQUAL, None) == [None, None]
    assert plan.needs_full_comparison(pair) and not plan.suspicions(pair) and not plan.leave_to_handoff(pair, 1, 0.0)


@pytest.mark.parametrize(("shrinks_by", "limit"), [(0, HANDOFF_TURNS), (1, 600)])
def test_deferrals_start_again_after_a_result_or_a_suspicion(shrinks_by: int, limit: int) -> None:
    plan = schedule({1: [3]})
    for reset in (lambda: None, lambda: plan.suspect(0.0), lambda: pauses(plan, EQUAL)):
        reset()
        assert sum(plan.leave_to_handoff((1, 3), 999 - turn * shrinks_by, 0.0) for turn in range(700)) == limit


def test_schedule_follows_random_changes_of_owners() -> None:
    rng, schedule, others = random.Random(1), RepairSchedule(10.0), {1: [2]}
    for _ in range(500):
        others.pop(rng.randrange(8), None)
        others[rng.randrange(4)] = rng.sample(range(2, 6), rng.randrange(4))
        schedule.set_pairs(others, 0.0)
        pairs = {(shard, node) for shard, nodes in others.items() for node in nodes}
        assert {(shard, node) for node, shards in schedule.due(1e9).items() for shard in shards} == pairs
        assert schedule.unequal_count() == len(pairs)
        assert schedule.all_clean() == all(map(schedule.is_clean, others))
        schedule.suspect(0.0, shards={rng.randrange(12)})


def test_a_move_between_other_nodes_does_not_make_a_lagging_replica_up_to_date():
    schedule = RepairSchedule(60)
    schedule.set_pairs({}, 0)
    schedule.set_pairs({1: [2, 3], 2: [2, 3]}, 0)
    schedule.suspect(0, shards=[1])
    schedule.set_pairs({1: [2, 4], 2: [4, 5]}, 1)
    assert (schedule.is_clean(1), schedule.is_clean(2)) == (False, True)

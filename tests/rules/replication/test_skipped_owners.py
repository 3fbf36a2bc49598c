"""A write leaves out slow owners only while every majority still has an owner that the write has waited for."""

import time

import pytest

from tests.live.daemons import wait_until

SYNC_S = 0.8


def test_a_write_skips_two_slow_owners_of_four_but_not_of_three(cluster):
    first, _, *slow = cluster.grow(4)
    lines = "\n".join(f"m,host={host} v=1" for host in range(16))

    def duration_s(database):
        began_s = cluster.now_s
        assert first.write(lines, db=database).status == 204
        return cluster.now_s - began_s

    for database, replicas in (("four", 4), ("three", 3)):
        first.rows(f"CREATE DATABASE {database} WITH REPLICATION {replicas} PARTITION OFF")
        duration_s(database)
    for node in slow:
        node.on_sync = lambda _: time.sleep(SYNC_S)
    wait_until(lambda: duration_s("four") < SYNC_S / 2, "both slow nodes are set aside", 30, 0.3)
    assert duration_s("three") >= SYNC_S
    assert duration_s("four") < SYNC_S / 2


def test_a_skipped_owner_may_be_missing_the_write_until_it_has_stored_it(cluster):
    first, second = cluster.grow(2)
    first.rows("CREATE DATABASE d WITH REPLICATION 2")
    owner = second.call(lambda services: services.node.data_id)

    def is_skipped():
        began_s = cluster.now_s
        assert first.write("m v=1", db="d").status == 204
        return cluster.now_s - began_s < SYNC_S / 2

    def may_miss():
        return first.call(lambda services: services.writer.replicas.may_miss_writes(owner))

    is_skipped()
    second.on_sync = lambda _: time.sleep(SYNC_S)
    wait_until(is_skipped, "the slow node is set aside", 30, 0.3)
    wait_until(lambda: not may_miss(), "the slow node has every write")
    assert is_skipped() and may_miss()


def test_an_overdue_owner_delays_one_write_and_is_waited_for_again_once_it_has_responded(cluster):
    first, second = cluster.grow(2)
    first.rows("CREATE DATABASE d WITH REPLICATION 2")

    def duration_s(second_of_point):
        began_s = cluster.now_s
        assert first.write(f"m v=1 {second_of_point}", db="d", precision="s").status == 204
        return cluster.now_s - began_s

    duration_s(0)
    with cluster.network.delay(first, second, 4, "/internal/shards"):
        assert cluster.map(duration_s, [1, 2]) == pytest.approx([2, 2], abs=0.2)
        assert duration_s(3) < 0.2
        assert second.rows("SELECT count(v) FROM m", db="d")[0][1] == 4
    cluster.advance(5)
    with cluster.network.delay(first, second, 0.5, "/internal/shards"):
        assert duration_s(4) >= 0.5

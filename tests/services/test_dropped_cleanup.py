"""Dropped data is deleted when it expires, but never solely because of a timestamp from a wrong clock."""

from __future__ import annotations

from dsdbd.meta.state import Database, DroppedKind, DroppedObject, RetentionPolicy, ShardGroup
from dsdbd.meta.state.meta_state import ShortenedDuration
from dsdbd.services.dropped_cleanup import DroppedAges, is_short_lived

DAY_S = 24 * 3600.0
YEAR_S = 365 * DAY_S
NOW_S = 50 * YEAR_S


def entry(number: int, dropped_s: float) -> DroppedObject:
    stamp_ns = int(dropped_s * 1e9)
    return DroppedObject(number, DroppedKind.DATABASE, Database("d"), stamp_ns, stamp_ns + int(DAY_S * 1e9))


def due(ages: DroppedAges, after_s: float, *entries: DroppedObject) -> list[int]:
    """Return the entries that are due ``after_s`` after startup. The monotonic clock starts at 7."""
    return ages.due(entries, int((NOW_S + after_s) * 1e9), 7.0 + after_s)


def test_entry_is_due_when_it_expires() -> None:
    ages, one = DroppedAges(), entry(1, NOW_S - DAY_S / 2)
    assert due(ages, 0, one) == []
    assert due(ages, DAY_S / 2 - 1, one) == []
    assert due(ages, DAY_S / 2, one) == [1]


def test_entries_expired_at_startup_are_kept_another_hour() -> None:
    ages, one, long_ago = DroppedAges(), entry(1, NOW_S - 1.5 * DAY_S), entry(2, NOW_S - YEAR_S)
    assert due(ages, 0, one, long_ago) == []
    assert due(ages, 3600, one, long_ago) == [1], "the other one may bear the stamp of a wrong clock, or this one be it"
    assert due(ages, DAY_S, long_ago) == [2]


def test_wrong_timestamp_causes_neither_early_deletion_nor_long_retention() -> None:
    ages = DroppedAges()
    assert due(ages, 0) == []
    behind, ahead = entry(1, NOW_S - YEAR_S), entry(2, NOW_S + YEAR_S)
    assert due(ages, 10, behind, ahead) == []
    assert due(ages, DAY_S, behind, ahead) == []
    assert due(ages, DAY_S + 11, behind, ahead) == [1, 2]


def test_only_recently_expired_groups_with_short_retention_are_short_lived() -> None:
    hour_ns, now_ns = 3600 * 10**9, int(NOW_S * 1e9)

    def expired(duration_h: int, overdue_h: int, shortened: ShortenedDuration | None = None) -> DroppedObject:
        end_ns = now_ns - (duration_h + overdue_h) * hour_ns
        groups = (ShardGroup(1, end_ns - hour_ns, end_ns, ()),)
        policy = RetentionPolicy("p", duration_h * hour_ns, hour_ns, 1, groups, shortened=shortened)
        return DroppedObject(1, DroppedKind.GROUPS, Database("d", "p", {"p": policy}), now_ns, now_ns + 24 * hour_ns)

    assert is_short_lived(expired(1, 3))
    assert not is_short_lived(expired(30 * 24, 3))
    assert not is_short_lived(expired(1, 400 * 24)), "the clock may be wrong"
    assert not is_short_lived(expired(1, 3, ShortenedDuration(now_ns, 0)))
    assert not is_short_lived(entry(1, NOW_S))
    assert not is_short_lived(expired(24, 3)) and not is_short_lived(expired(1, 24))
    assert is_short_lived(expired(23, 23))
    assert is_short_lived(expired(1, 3, ShortenedDuration(now_ns - 3 * hour_ns - 1, 0)))
    assert not is_short_lived(expired(1, 3, ShortenedDuration(now_ns - 3 * hour_ns, 0)))


def test_a_drop_that_the_node_has_seen_is_kept_in_full_despite_a_slightly_wrong_clock() -> None:
    ages, one = DroppedAges(), entry(1, NOW_S - DAY_S / 2)
    assert due(ages, 0) == due(ages, 0, one) == due(ages, DAY_S - 1, one) == []
    assert due(ages, DAY_S, one) == [1]

"""Per-query read options, and their tracking of repaired replicas and missing shards."""

from __future__ import annotations

import pytest

from dsdbd.coordinator.reads.read_options import ReadLevel, ReadOptions, ReadRange, parse_read_options
from dsdbd.errors import RequestError
from dsdbd.meta.state import RetentionPolicy


def test_an_owner_is_repaired_once_for_each_range() -> None:
    options = ReadOptions(ReadLevel.QUORUM)
    wanted = ReadRange(frozenset("a"), 10, 20)
    assert options.needs_repair(1, 5, wanted)
    options.note_repaired(1, [5], ReadRange(frozenset("ab"), 10, 20))
    assert not options.needs_repair(1, 5, wanted)
    for change in ({"measurements": frozenset("ac")}, {"measurements": None}, {"min_ns": 9}, {"max_ns": 21}):
        assert options.needs_repair(1, 5, wanted._replace(**change))
    assert options.needs_repair(2, 5, wanted) and options.needs_repair(1, 6, wanted)
    options.note_repaired(1, [5], ReadRange())
    assert not options.needs_repair(1, 5, ReadRange(frozenset("z"))) and not options.needs_repair(1, 5, ReadRange())
    options.begin_statement(stores_result=False)
    assert options.needs_repair(1, 5, wanted)


def test_shards_can_be_omitted_only_before_response_starts() -> None:
    options = ReadOptions(allows_partial=True)
    assert options.message() == ""
    assert options.may_omit(7)
    options.missing[7] = "node 2 is down"
    assert options.message() == "partial result: 1 shard could not be read: 7 (node 2 is down)"
    options.answer_begun = True
    assert options.may_omit(7)
    assert not options.may_omit(8), "the answer has begun without naming it"
    assert not ReadOptions().may_omit(7)
    options.missing.update(dict.fromkeys(range(100, 130), "gone"))
    assert "and 11 more" in options.message()


def test_a_repair_is_skipped_only_if_the_client_is_warned() -> None:
    assert not ReadOptions().may_skip_repair()
    options = ReadOptions(skips_slow_repair=True)
    assert options.may_skip_repair()
    options.answer_begun = True
    assert not options.may_read_stale() and not options.may_skip_repair()
    options.unverified = "node 2 is down"
    assert options.may_read_stale()
    assert options.may_skip_repair() and "may be out of date" in options.message()


def test_select_into_neither_omits_shards_nor_skips_repairs() -> None:
    options = ReadOptions(allows_partial=True, skips_slow_repair=True)
    options.begin_statement(stores_result=True)
    assert not options.may_omit(7) and not options.may_skip_repair()
    assert not options.may_read_stale()
    options.begin_statement(stores_result=False)
    assert options.may_omit(7) and options.may_skip_repair()


@pytest.mark.parametrize(
    ("params", "by_default", "with_quorum_policy"),
    [
        ({}, False, True),
        ({"consistency": "any"}, False, True),
        ({"consistency": "linearizable"}, False, True),
        ({"partial": "true"}, False, True),
        ({"consistency": "QUORUM"}, True, True),
        ({"consistency": "one"}, False, False),
        ({"allow_stale": "true"}, False, False),
    ],
)
def test_request_overrides_the_level_of_a_retention_policy(params, by_default, with_quorum_policy) -> None:
    options = parse_read_options(params, can_warn=True)
    assert options.needs_quorum(RetentionPolicy("p", 0, 1, 3)) is by_default
    assert options.needs_quorum(RetentionPolicy("p", 0, 1, 3, read_consistency="quorum")) is with_quorum_policy


def test_only_changes_accept_the_level_all() -> None:
    assert parse_read_options({"consistency": "ALL"}, can_warn=True, is_query=False).consistency == "all"
    with pytest.raises(RequestError, match="invalid consistency level"):
        parse_read_options({"consistency": "all"}, can_warn=True)

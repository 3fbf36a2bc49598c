"""Per-query read options, and their tracking of repaired replicas and missing shards."""

from __future__ import annotations

import pytest

from dsdbd.coordinator.reads.read_options import ReadLevel, ReadOptions, ReadRange, parse_read_options
from dsdbd.errors import RequestError, ShardUnavailable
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


def test_next_statement_inherits_nothing() -> None:
    texts = dict.fromkeys(("unverified", "warning", "downsampled", "schema_change"), "x")
    options = ReadOptions(missing={1: "x"}, answer_begun=True, first_index=5, omits_stale=True, **texts)
    assert all("x" in ReadOptions(**{name: "x"}).message() for name in texts)
    options.begin_statement(stores_result=False)
    assert options == ReadOptions()


@pytest.mark.parametrize(("count", "end"), [(20, " 19 (down)"), (21, " 19 and 1 more (down)")])
def test_at_most_twenty_missing_shards_are_listed(count, end) -> None:
    assert ReadOptions(missing=dict.fromkeys(range(count), "down")).message().endswith(end)


def test_first_warning_is_kept_and_a_late_one_is_an_error() -> None:
    options, policy = ReadOptions(), RetentionPolicy("p", 0, 1, 3)
    for reason in ("first", "second"):
        options.warn_of_downsampling(reason)
        options.accept_stale(policy, reason)
        options.answer_begun = True
    assert options.downsampled == options.unverified == "first"
    with pytest.raises(ShardUnavailable, match="the response started"):
        ReadOptions(answer_begun=True).warn_of_downsampling("late")
    with pytest.raises(ShardUnavailable, match="retry the query"):
        ReadOptions(answer_begun=True).accept_stale(policy, "late")


def test_quorum_read_accepts_a_stale_result_only_if_it_may_be_partial() -> None:
    policy = RetentionPolicy("p", 0, 1, 3, read_consistency="quorum")
    parse_read_options({"partial": "true"}, can_warn=False).accept_stale(policy, "corrupt")
    options = parse_read_options({}, can_warn=True)
    with pytest.raises(ShardUnavailable, match="set allow_stale=true"):
        options.accept_stale(policy, "corrupt")
    assert "retention policy p) needs 2 of its 2" in options.quorum_text(policy, 2)
    assert options.quorum_text(policy, 1) == ReadOptions().quorum_text(policy, 2) == ""


def test_a_statement_that_stores_its_result_is_not_advised_to_read_stale_data() -> None:
    with pytest.raises(ShardUnavailable, match="could replace complete ones") as raised:
        ReadOptions(stores_result=True).accept_stale(RetentionPolicy("p", 0, 1, 3), "corrupt")
    assert "allow_stale" not in str(raised.value)

"""Per-query read options, and their tracking of repaired replicas and missing shards."""

from __future__ import annotations

import pytest

from dsdbd.coordinator.reads.read_options import ReadLevel, ReadOptions, ReadRange, parse_read_level
from dsdbd.errors import RequestError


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
    options = ReadOptions(accepts_stale=True)
    assert options.may_skip_repair()
    options.answer_begun = True
    assert options.is_too_late_to_warn() and not options.may_skip_repair()
    options.unverified = "node 2 is down"
    assert not options.is_too_late_to_warn()
    assert options.may_skip_repair() and "may be out of date" in options.message()


def test_select_into_neither_omits_shards_nor_skips_repairs() -> None:
    options = ReadOptions(allows_partial=True, accepts_stale=True)
    options.begin_statement(stores_result=True)
    assert not options.may_omit(7) and not options.may_skip_repair()
    assert not options.is_too_late_to_warn()
    options.begin_statement(stores_result=False)
    assert options.may_omit(7) and options.may_skip_repair()


def test_read_consistency_level_parsing() -> None:
    assert {text: parse_read_level(text) for text in ("", "one", "QUORUM", "linearizable")} == {
        "": ReadLevel.ONE,
        "one": ReadLevel.ONE,
        "QUORUM": ReadLevel.QUORUM,
        "linearizable": ReadLevel.ONE,
    }
    with pytest.raises(RequestError, match="invalid consistency level"):
        parse_read_level("most")

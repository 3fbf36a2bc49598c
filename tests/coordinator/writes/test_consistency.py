"""The number of acknowledgements that each level needs, and the error that each combination of responses causes."""

from __future__ import annotations

import pytest

from dsdbd.coordinator.writes import consistency
from dsdbd.coordinator.writes.consistency import AckCount, Consistency, Verdict, client_error, combined_error
from dsdbd.errors import (
    CorruptData,
    DiskFull,
    FieldTypeConflict,
    NodeRemoved,
    OutcomeUnknown,
    Overloaded,
    RequestError,
    ShardUnavailable,
    Unavailable,
)


@pytest.mark.parametrize(
    ("text", "required", "with_hint", "waits"),
    [
        ("", [1, 1, 1, 1, 1], [], True),
        ("any", [1, 1, 1, 1, 1], [], True),
        ("one", [1, 1, 1, 1, 1], [], False),
        ("Quorum", [1, 2, 2, 3, 3], [2, 4], False),
        ("ALL", [1, 2, 3, 4, 5], [], False),
    ],
)
def test_requirements_for_one_to_five_owners(text, required, with_hint, waits):
    level = consistency.parse_consistency(text)
    assert [consistency.required_acks(level, owners) for owners in range(1, 6)] == required
    assert [owners for owners in range(1, 6) if consistency.remote_hint_counts(level, owners)] == with_hint
    assert consistency.waits_for_all_owners(level) is waits


def test_only_a_delete_accepts_linearizable():
    assert [consistency.delete_level(text) for text in ("Linearizable", "all")] == [None, Consistency.ALL]
    with pytest.raises(RequestError, match="invalid consistency level"):
        consistency.parse_consistency("linearizable")


@pytest.mark.parametrize(
    ("responses", "verdict"),
    [
        ({"confirmed": 2}, Verdict.STORED),
        ({"confirmed": 1, "refused": 1}, Verdict.PENDING),
        ({"confirmed": 1, "refused": 1, "unknown": 1}, Verdict.UNKNOWN),
        ({"refused": 2, "unknown": 1}, Verdict.UNKNOWN),
        ({"refused": 3}, Verdict.REFUSED),
        ({"refused": 3, "hints": 2}, Verdict.REFUSED),
        ({"refused": 3, "hints_count": True, "hints": 1}, Verdict.PENDING),
        ({"refused": 3, "hints_count": True, "hints": 2}, Verdict.STORED),
        ({"refused": 3, "hints_count": True, "hints_written": True}, Verdict.REFUSED),
        ({"confirmed": 1, "refused": 2, "remote_hint_counts": True}, Verdict.PENDING),
        ({"confirmed": 1, "has_remote_hint": True}, Verdict.STORED),
    ],
)
def test_verdict_if_two_of_three_owners_are_required(responses, verdict):
    assert AckCount(3, 2, **responses).verdict() is verdict


@pytest.mark.parametrize("confirmed", [0, 1])
def test_a_new_version_needs_new_acknowledgements_but_the_old_version_stays_stored(confirmed):
    count = AckCount(3, 2, confirmed=confirmed)
    for _ in range(2):
        count.restart()
        assert (count.confirmed, count.older_version_stored) == (0, confirmed == 1)


@pytest.mark.parametrize(
    ("reasons", "kind"),
    [
        ([DiskFull], DiskFull),
        ([DiskFull, DiskFull], DiskFull),
        ([DiskFull, Overloaded], ShardUnavailable),
        ([FieldTypeConflict, FieldTypeConflict], FieldTypeConflict),
        ([FieldTypeConflict, DiskFull], ShardUnavailable),
        ([CorruptData, CorruptData], ShardUnavailable),
    ],
)
def test_a_refusal_keeps_its_class_only_if_all_owners_agree(reasons, kind):
    count = AckCount(len(reasons), 1)
    for reason in reasons:
        count.refuse(reason("why"))
    error = count.failure(7)
    assert type(error) is kind and error.message.count("why") == 1
    assert ("no owner of shard 7" in error.message) == (kind is not FieldTypeConflict)


@pytest.mark.parametrize(
    ("failures", "shards", "is_first"),
    [
        ([OutcomeUnknown], 1, True),
        ([DiskFull, FieldTypeConflict], 2, True),
        ([DiskFull], 2, False),
        ([DiskFull, OutcomeUnknown], 2, False),
    ],
)
def test_the_outcome_is_unknown_if_any_shard_may_have_stored_points(failures, shards, is_first):
    errors = [kind("why; it is safe to retry") for kind in failures]
    error = combined_error(errors, shards)
    assert error is errors[0] if is_first else type(error) is OutcomeUnknown
    assert error.message.count("safe to retry") == 1


@pytest.mark.parametrize(
    ("error", "kind", "start"),
    [
        (RequestError("partial write"), RequestError, "partial write"),
        (DiskFull("partial write"), DiskFull, "incomplete write"),
        (NodeRemoved("why"), Unavailable, "why"),
        (CorruptData("why"), OutcomeUnknown, "why; the points may have been stored"),
        (KeyError("why"), OutcomeUnknown, "internal error"),
    ],
)
def test_errors_for_clients(error, kind, start):
    assert type(client_error(error)) is kind and client_error(error).message.startswith(start)


def test_a_timeout_before_any_response_reports_no_confirmation():
    assert "0 of 1 required owners of shard 7 confirmed within 2s" in consistency.timeout_message(7, 2.0)


def test_a_write_waits_for_its_last_owner_and_reports_every_reason():
    count = AckCount(2, 1)
    count.note_unknown(OutcomeUnknown("no response"))
    assert count.verdict() is Verdict.PENDING
    count.refuse(DiskFull("full"))
    assert "(no response; full)" in count.failure(7).message

"""Tests that known clients retry a write after a temporary error, and drop the batch after a permanent one."""

from __future__ import annotations

import pytest

from dsdbd import errors
from dsdbd.coordinator.writes.consistency import AckCount, client_error, timeout_message
from tests.clients.write_rules import REPEATS_PERMANENT_ERRORS, RULES, Reaction, clients_that

WORDS = [
    "partial write: field type conflict: input field",
    "points beyond retention policy dropped=1",
    "unable to parse 'm': missing fields",
    'database not found: "d"',
    "retention policy not found: p",
    "hinted handoff queue not empty",
    "authorization failed",
    "username required",
    "user is required to write to database",
    '"u" user is not authorized to write to database "d"',
]
"""Error messages from other nodes, which may be included in the response to the client."""


def failed(*reasons: errors.DSDBError, confirmed: int = 0) -> errors.DSDBError:
    """Return the error for a write whose replicas failed for the given reasons."""
    count = AckCount(owners=len(reasons) + confirmed, required=len(reasons) + confirmed)
    for _ in range(confirmed):
        count.confirm()
    for reason in reasons:
        (count.note_unknown if isinstance(reason, errors.OutcomeUnknown) else count.refuse)(reason)
    return count.failure(7)


@pytest.mark.parametrize("reason", ["no route to host", *WORDS])
def test_all_clients_retry_after_temporary_error(reason: str) -> None:
    refusals = [
        errors.Unavailable(reason),
        errors.NoLeader(reason),
        errors.DiskFull(reason),
        errors.Overloaded(reason),
        errors.MembershipRejected(reason),
        errors.SecretRejected(reason),
        errors.CorruptData(reason),
        errors.OutcomeUnknown(timeout_message(7, 5.0, 1, 2)),
        failed(errors.Unavailable(reason)),
        failed(errors.Unavailable(reason), errors.Unavailable("away")),
        failed(errors.OutcomeUnknown(reason), confirmed=1),
        failed(errors.RequestError(reason), confirmed=1),
        failed(errors.RequestError(reason), errors.Unavailable("away")),
        ValueError(reason),
    ]
    for refusal in refusals:
        outcome = client_error(refusal)
        assert outcome.http_status in (503, 504)
        assert clients_that(Reaction.REPEATS, outcome.http_status, outcome.message) == RULES.keys(), outcome.message


def test_clients_drop_batch_after_permanent_error() -> None:
    for reason in WORDS:
        outcome = client_error(errors.RequestError(reason))
        assert (outcome.http_status, outcome.message) == (400, reason)
        assert clients_that(Reaction.DROPS, 400, reason) >= RULES.keys() - REPEATS_PERMANENT_ERRORS.keys()

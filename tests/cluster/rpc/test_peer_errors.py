"""A peer's error response is decoded to the original error class, even if a subclass shares its code."""

from __future__ import annotations

import msgspec
import pytest

import dsdb_cli.errors  # noqa: F401 - the CLI defines error classes, one of which reuses a daemon error code
from dsdbd import errors
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.client import error_from_body
from dsdbd.errors import DSDBError
from dsdbd.query import QueryCancelled


@pytest.mark.parametrize(
    "kind",
    [
        errors.Unavailable,
        errors.ShardUnavailable,
        errors.DiskFull,
        errors.OutcomeUnknown,
        errors.CorruptData,
        QueryCancelled,
    ],
)
def test_peer_error_is_decoded_by_code(kind: type[DSDBError]) -> None:
    body = msgspec.json.encode({"error": "why", "code": kind.code})
    error = error_from_body(503, body, "other:8088")
    assert type(error) is kind
    assert error.message == "why"


def test_shared_error_code_is_decoded_as_base_class() -> None:
    unreachable = PeerUnreachable("no response from third:8088", sent=True)
    body = msgspec.json.encode({"error": unreachable.message, "code": unreachable.code})
    assert type(error_from_body(503, body, "other:8088")) is errors.ShardUnavailable

"""A peer's error response is decoded to the original error class, even if a subclass shares its code."""

from __future__ import annotations

import msgspec
import pytest

import dsdb_cli.errors  # noqa: F401 - the CLI defines error classes, one of which reuses a daemon error code
from dsdbd import errors
from dsdbd.cluster.rpc import outcomes
from dsdbd.cluster.rpc.channel import PeerUnreachable
from dsdbd.cluster.rpc.client import error_from_body
from dsdbd.errors import DSDBError
from dsdbd.http.server.responses import error_body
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


@pytest.mark.parametrize(
    "kind", [outcomes.AddressTaken, outcomes.NodeIsCopy, outcomes.NotAVoter, outcomes.UnknownReadKind]
)
def test_subcode_identifies_the_class_regardless_of_wording(kind: type[DSDBError]) -> None:
    body = error_body(kind("why"))
    assert type(error_from_body(kind.http_status, body, "other:8088")) is kind
    for unknown in (b"", b"from_a_later_version"):
        changed = body.replace(kind.subcode.encode(), unknown)
        assert type(error_from_body(kind.http_status, changed, "other:8088")) is kind.__base__


@pytest.mark.parametrize(
    ("code", "message", "kind"),
    [
        ("membership_refused", "node already exists: data node 2 (b:8088, uuid 2)", outcomes.AddressTaken),
        ("unavailable", "b:8088 does not vote on the metadata", outcomes.NotAVoter),
        ("invalid_request", "unknown kind of read request 'rows'; run equal versions", outcomes.UnknownReadKind),
        ("not_found", "database not found: does not vote on the metadata", errors.NotFound),
    ],
)
def test_wording_of_older_peers_is_translated(code: str, message: str, kind: type[DSDBError]) -> None:
    body = msgspec.json.encode({"error": message, "code": code})
    assert type(error_from_body(kind.http_status, body, "other:8088")) is kind

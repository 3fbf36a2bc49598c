"""OTLP error responses, which tell a sender whether to retry."""

from __future__ import annotations

import pytest
from aiohttp import web
from aiohttp.test_utils import make_mocked_request

from dsdbd.errors import DSDBError, Forbidden, NoLeader, OutcomeUnknown, Overloaded
from dsdbd.http.api.writes.otlp import OtlpFormat
from dsdbd.meta.state import MetaState


@pytest.mark.parametrize(
    ("error", "status", "retry_after"),
    [(Forbidden, 403, None), (Overloaded, 503, "1"), (NoLeader, 503, "1"), (OutcomeUnknown, 504, None)],
)
def test_errors(error: type[DSDBError], status: int, retry_after: str | None) -> None:
    request = make_mocked_request("POST", "/v1/metrics", headers={"Content-Type": "application/json"})
    response = OtlpFormat(MetaState).refuse(request, error("what\nhappened"))
    assert isinstance(response, web.Response)
    assert (response.status, response.reason, response.headers.get("Retry-After")) == (
        status,
        "what happened",
        retry_after,
    )
    assert response.text == '{"message":"what\\nhappened"}\n'

import pytest

from dsdbd.cluster.load.byte_budget import ByteBudget
from dsdbd.errors import BodyTooLarge, Overloaded
from dsdbd.http.server.incoming_body import IncomingBody


def test_body_ends_at_declared_length() -> None:
    budget = ByteBudget(100, "bodies")
    body = IncomingBody(budget)
    body.begin(5)
    assert body.add(b"ab") == b""
    assert (body.missing_bytes, budget.held_bytes) == (3, 2)
    assert body.add(b"cdePOST /next") == b"POST /next"
    assert (body.missing_bytes, budget.held_bytes) == (0, 5)
    assert body.take() == b"abcde"
    body.release()
    assert budget.held_bytes == 0
    body.begin(0)
    assert body.add(b"") == b""
    assert body.take() == b""


def test_rejected_body_is_drained_and_discarded() -> None:
    budget = ByteBudget(8, "bodies")
    budget.take(6, 0)
    body = IncomingBody(budget)
    body.begin(10)
    assert body.add(b"abcdefgh") == b""
    assert budget.held_bytes == 6
    assert body.add(b"ijGET /") == b"GET /"
    with pytest.raises(Overloaded):
        body.take()
    body.release()
    body.begin(1, BodyTooLarge("Request Entity Too Large"))
    body.add(b"x")
    with pytest.raises(BodyTooLarge):
        body.take()
    body.begin(1)
    body.add(b"y")
    assert body.take() == b"y"
    assert budget.held_bytes == 7

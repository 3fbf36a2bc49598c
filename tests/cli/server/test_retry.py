"""Which requests are retried, how often, and with what backoff."""

from __future__ import annotations

import pytest

from dsdb_cli.errors import BadResponse, ConnectionFailed, RequestRejected, ShellError
from dsdb_cli.server import retry
from dsdb_cli.server.retry import MAX_TRIES, MAX_WAIT_S, retry_wait_s


def test_backoff_doubles_or_follows_retry_after() -> None:
    waits = [retry_wait_s(tries, None) for tries in range(1, MAX_TRIES + 1)]
    assert waits[:4] == [0.25, 0.5, 1.0, 2.0]
    assert waits[-1] is None
    assert max(wait for wait in waits if wait is not None) == MAX_WAIT_S
    assert retry_wait_s(1, 3.0) == 3.0
    assert retry_wait_s(1, 900.0) == MAX_WAIT_S


@pytest.mark.parametrize(
    ("error", "tries"),
    [
        (ConnectionFailed("refused"), MAX_TRIES),
        (RequestRejected(503, "no leader", retry_after_s=7.0), MAX_TRIES),
        (RequestRejected(400, "bad line", retry_after_s=7.0), 1),
        (BadResponse("no JSON"), 1),
    ],
)
def test_only_transient_errors_are_retried(monkeypatch: pytest.MonkeyPatch, error: ShellError, tries: int) -> None:
    waits: list[float] = []
    monkeypatch.setattr(retry.time, "sleep", waits.append)
    requests: list[int] = []

    def request() -> None:
        requests.append(1)
        raise error

    with pytest.raises(type(error)):
        retry.retry(request)
    assert (len(requests), len(waits)) == (tries, tries - 1)
    assert not isinstance(error, RequestRejected) or set(waits) <= {7.0}

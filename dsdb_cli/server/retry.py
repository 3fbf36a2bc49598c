"""Retries a request while the server is overloaded or unreachable."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import TypeVar

from dsdb_cli.errors import RequestRejected, ShellError

MAX_TRIES = 10
MAX_WAIT_S = 30.0
_Result = TypeVar("_Result")


def retry_wait_s(tries: int, asked_s: float | None) -> float | None:
    """Return the delay before the next attempt after ``tries`` failures, or None if no attempts remain.

    A delay requested by the server is used if present. Otherwise the delay starts at 0.25 s and doubles with each
    attempt. The delay never exceeds MAX_WAIT_S.
    """
    if tries >= MAX_TRIES:
        return None
    return min(MAX_WAIT_S, asked_s if asked_s is not None else 0.25 * 2 ** (tries - 1))


def retry(request: Callable[[], _Result], on_retry: Callable[[ShellError], object] = lambda _: None) -> _Result:
    """Return the result of an idempotent request, calling ``on_retry`` with the error before each retry.

    Raises the last error after MAX_TRIES attempts. An error that is not retryable is raised immediately.
    """
    tries = 0
    while True:
        tries += 1
        try:
            return request()
        except ShellError as error:
            wait_s = retry_wait_s(tries, error.retry_after_s if isinstance(error, RequestRejected) else None)
            if wait_s is None or not error.retryable:
                raise
            on_retry(error)
        time.sleep(wait_s)

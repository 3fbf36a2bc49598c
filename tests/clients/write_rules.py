"""Retry rules of known clients and agents: whether they retry or drop a rejected write, by status and message.

The rules come from the source of Telegraf 1.x (outputs influxdb and influxdb_v2), influxdb-java 2.x (batches with a
retry buffer), the InfluxDB 2.x clients (Python, Java, Go and C# use only the status; JavaScript also uses the message),
Vector (sink influxdb), Home Assistant, influxdb-python and node-influx (these two raise a separate error for 5xx, which
applications use to decide). Two clients are omitted because they ignore the response: fluent-plugin-influxdb retries
every rejected write, and collectd's write_http never retries.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable


class Reaction(enum.Enum):
    """A client's reaction to a rejected batch."""

    REPEATS = "repeats"
    DROPS = "drops"


def _telegraf(status: int, text: str) -> Reaction:
    # Telegraf creates a missing database and retries; with skip_database_creation it drops the batch.
    words = (
        "database not found",
        "retention policy not found",
        "hinted handoff queue not empty",
        "points beyond retention policy",
        "partial write",
        "unable to parse",
    )
    return Reaction.DROPS if status < 500 or any(one in text for one in words) else Reaction.REPEATS


def _telegraf_v2(status: int, _text: str) -> Reaction:
    # After a 413, Telegraf splits the batch in two; after 401 and 403 it waits for a valid token.
    return Reaction.REPEATS if status >= 500 or status in (401, 403, 413, 429) else Reaction.DROPS


def _influxdb_java(_status: int, text: str) -> Reaction:
    words = (
        "database not found",
        "points beyond retention policy",
        "field type conflict",
        "unable to parse",
        "hinted handoff queue not empty",
        "user is required to write to database",
        "user is not authorized to write to database",
        "authorization failed",
        "username required",
    )
    return Reaction.DROPS if text.startswith("partial write") or any(one in text for one in words) else Reaction.REPEATS


def _influxdb_js(status: int, text: str) -> Reaction:
    # The client treats a write that fails with this message as stored.
    return Reaction.DROPS if status < 429 or "hinted handoff queue not empty" in text else Reaction.REPEATS


def _influxdb_2(status: int, _text: str) -> Reaction:
    return Reaction.REPEATS if status >= 429 else Reaction.DROPS


def _home_assistant(status: int, _text: str) -> Reaction:
    return Reaction.DROPS if status == 400 else Reaction.REPEATS


def _vector(status: int, _text: str) -> Reaction:
    return Reaction.REPEATS if status in (408, 429) or (status >= 500 and status != 501) else Reaction.DROPS


def _by_status(status: int, _text: str) -> Reaction:
    return Reaction.REPEATS if status >= 500 else Reaction.DROPS


RULES: dict[str, Callable[[int, str], Reaction]] = {
    "Telegraf": _telegraf,
    "Telegraf, influxdb_v2": _telegraf_v2,
    "influxdb-java": _influxdb_java,
    "influxdb-client-js": _influxdb_js,
    "influxdb-client": _influxdb_2,
    "Home Assistant": _home_assistant,
    "Vector": _vector,
    "influxdb-python": _by_status,
    "node-influx": _by_status,
}

REPEATS_PERMANENT_ERRORS = {
    "influxdb-java": frozenset((400, 401, 403, 404, 413)),
    "Telegraf, influxdb_v2": frozenset((401, 403, 413)),
    "Home Assistant": frozenset((401, 403, 404, 413)),
}
"""Statuses after which these clients may retry even a permanently rejected write, in some cases indefinitely."""


def clients_that(reaction: Reaction, status: int, text: str) -> set[str]:
    """Return the names of the clients that have the given reaction to a response."""
    return {name for name, rule in RULES.items() if rule(status, text) is reaction}

"""Checks the statements in ``statements/*.txt``.

Each line is a statement that must return PostgreSQL's result. After ``? `` it may be rejected with SQLSTATE 0A000
instead. After ``! `` it fails in PostgreSQL and must also fail in DSDB. ``# zone NAME`` sets the time zone.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from tests.live.sql.postgresql.servers import Servers, difference, result_of

FILES = sorted((Path(__file__).parent / "statements").glob("*.txt"))


def problems(servers: Servers, path: Path) -> Iterator[str]:
    """Yield a message for each statement of a file that does not behave as its line specifies."""
    servers.set_time_zone("UTC")
    for line in path.read_text().splitlines():
        if line.startswith("# zone "):
            servers.set_time_zone(line.split()[-1])
        elif line and not line.startswith("#") and (problem := _problem(servers, line)):
            yield f"{line}\n    {problem}"


def _problem(servers: Servers, line: str) -> str:
    statement = line.lstrip("?! ")
    expected, actual = result_of(servers.postgresql, statement), result_of(servers.dsdb, statement)
    if bool(expected.sqlstate) != line.startswith("!"):
        return f"PostgreSQL: {expected.message or 'no error'}"
    if expected.sqlstate:
        return "" if actual.sqlstate not in ("", "XX000") else f"expected an error, not {actual}"
    if actual.sqlstate:
        return "" if line.startswith("?") and actual.sqlstate == "0A000" else f"{actual.sqlstate} {actual.message}"
    return difference(expected, actual)

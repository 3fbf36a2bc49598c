"""Points whose fields have several types in one shard group, and a way to read back every stored value."""

from __future__ import annotations

import json

from tests.inprocess.cluster import Node

TYPES = ("float", "integer", "string", "boolean")
HOUR_NS = 3600 * 10**9
Value = tuple[str, str, int, str, str, object]
"""A measurement, a host, a timestamp, a field, its type and its value."""
VALUES: set[Value] = {
    ("door", "a", 1, "state", "float", 1.0),
    ("door", "a", 1, "state", "integer", 2**53 + 1),
    ("door", "a", 1, "state", "string", "open"),
    ("door", "a", 1, "state", "boolean", True),
    ("door", "a", 1, "heat", "float", 20.5),
    ("door", "a", 2, "state", "integer", 3),
    ("door", "b", 2, "state", "string", ""),
    ("door", "b", 2, "heat", "float", 21.0),
    ("door", "b", 3, "state", "boolean", False),
    ("door", "b", 5 * HOUR_NS, "state", "string", "shut"),
    ("pump", "a", 1, "level", "float", 0.5),
    ("pump", "a", 2, "level", "integer", 2**62 + 1),
    ("pump", "b", 2, "level", "float", 7.0),
    ("plain", "a", 1, "level", "integer", 4),
}
POINTS = len({value[:3] for value in VALUES})
DECLARATION = "# MIXED-TYPES: " + json.dumps({"door": {"state": TYPES}, "pump": {"level": TYPES[:2]}})


def write_values(node: Node, database: str, values: set[Value] = VALUES) -> None:
    """Store the values, as concurrent writes through several nodes could."""
    lines = [
        f"{name},host={host} {field}={json.dumps(value)}{'i' * (kind == 'integer')} {time_ns}"
        for name, host, time_ns, field, kind, value in sorted(values, key=str)
    ]
    answer = node.write("\n".join([DECLARATION, *lines]), db=database, mixed_types="true", consistency="all")
    assert answer.status == 204, answer.body


def stored_values(node: Node, database: str) -> set[Value]:
    """Return the values of every field and type in a database."""
    found = set()
    for listed in node.query("SHOW FIELD KEYS", db=database, markers="true")["results"][0].get("series", ()):
        for field, kind in listed["values"]:
            statement = f'SELECT "{field}"::exact_{kind}, host::tag FROM "{listed["name"]}"'
            rows = node.rows(statement, db=database, epoch="ns", consistency="quorum")
            found |= {(listed["name"], host, time_ns, field, kind, value) for time_ns, value, host in rows}
    return found

"""Intended differences from InfluxDB 1.6.7, as documented in ``docs/reference/influxdb-differences.md``.

Every entry quotes the first cell of its row in the documentation. A difference is intended if an entry's pattern
matches the statement and its check accepts both responses. ``example`` is a statement whose responses actually differ.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.live.daemons import Answer
from tests.reference.servers.compare import documents, same
from tests.reference.servers.wording import with_their_errors

DOCUMENT = Path(__file__).parents[3] / "docs" / "reference" / "influxdb-differences.md"
HEADING = "## InfluxQL"
Check = Callable[[Answer, Answer], bool]


def anything(ours: Answer, theirs: Answer) -> bool:
    """Accept any responses, for entries whose pattern is sufficient."""
    return True


def _map_rows(document: Any, change: Callable[[list[Any]], list[Any]]) -> Any:
    """Apply a function to the rows of every series of a document."""
    if isinstance(document, dict):
        return {
            key: change(value) if key == "values" and isinstance(value, list) else _map_rows(value, change)
            for key, value in document.items()
        }
    return [_map_rows(part, change) for part in document] if isinstance(document, list) else document


def _same_after(change: Callable[[list[Any]], list[Any]]) -> Check:
    def check(ours: Answer, theirs: Answer) -> bool:
        changed = [_map_rows(documents(answer), change) for answer in (ours, theirs)]
        return ours.status == theirs.status and same(*changed)

    return check


same_in_any_order = _same_after(lambda rows: sorted(rows, key=json.dumps))
"""Accepts the same rows in any order."""
same_times = _same_after(lambda rows: [row[:1] for row in rows])
"""Accepts the same number of rows with the same timestamps."""
same_except_times = _same_after(lambda rows: [row[1:2] for row in rows])
"""Accepts the same values in the first column after the timestamp, ignoring all other columns."""


def same_rows_of_each_series(ours: Answer, theirs: Answer) -> bool:
    """Return True if each series has the same rows, regardless of order and of how the series is split."""
    found = []
    for answer in (ours, theirs):
        rows: dict[str, list[Any]] = {}
        for series in json.loads(answer.body)["results"][0].get("series", []):
            rows.setdefault(json.dumps([series["name"], series.get("tags")]), []).extend(series["values"])
        found.append({key: sorted(rows[key]) for key in sorted(rows)})
    return ours.status == theirs.status == 200 and same(*found)


def influxdb_returns_invalid_json(ours: Answer, theirs: Answer) -> bool:
    return b"error calling MarshalJSON" in theirs.body and b"MarshalJSON" not in ours.body


def influxdb_panicked(ours: Answer, theirs: Answer) -> bool:
    return b"[panic:" in theirs.body


def both_answer(ours: Answer, theirs: Answer) -> bool:
    """Both servers return a result without an error."""
    return ours.status == theirs.status == 200 and b'"error"' not in ours.body + theirs.body


def same_later_rows(ours: Answer, theirs: Answer) -> bool:
    """Return True if InfluxDB's rows are a suffix of DSDB's rows in every series."""
    found: list[dict[str, list[Any]]] = []
    for answer in (ours, theirs):
        rows: dict[str, list[Any]] = {}
        for name, tags, row in map(json.loads, _rows_of_series(answer)):
            rows.setdefault(json.dumps([name, tags]), []).append(row)
        found.append(rows)
    own, others = found
    return bool(others) and all(same(own.get(key, [])[-len(rows) :], rows) for key, rows in others.items())


def both_refuse_the_time(ours: Answer, theirs: Answer) -> bool:
    """Return True if both servers reject a timestamp, possibly with different messages."""
    of_influxdb = (b"invalid operation: time and *influxql.", b"invalid timestamp string")
    return any(text in theirs.body for text in of_influxdb) and any(
        text in ours.body for text in (b"time cannot be compared with ", b"invalid timestamp string '")
    )


def same_error_without_go_names(ours: Answer, theirs: Answer) -> bool:
    own, others = documents(ours), documents(theirs)
    return ours.status == theirs.status and same(with_their_errors(own, others), others)


def _without_type_warning(answer: Answer) -> list[Any]:
    found = documents(answer)
    for result in (one for document in found if isinstance(document, dict) for one in document.get("results", [])):
        messages = [one for one in result.get("messages", []) if not one["text"].startswith("field has several types")]
        if messages:
            result["messages"] = messages
        else:
            result.pop("messages", None)
    return found


def same_except_type_warning(ours: Answer, theirs: Answer) -> bool:
    return ours.status == theirs.status and same(_without_type_warning(ours), documents(theirs))


def includes_other_types(ours: Answer, theirs: Answer) -> bool:
    """DSDB returns every series of InfluxDB. A series may differ only if it has strings, booleans or counts."""
    if not both_answer(ours, theirs):
        return False
    own, others = (
        {json.dumps([one["name"], one.get("tags")]): one for one in answer.json["results"][0].get("series", [])}
        for answer in (ours, theirs)
    )

    def may_differ(series: dict[str, Any]) -> bool:
        return any(
            title.startswith("count") or isinstance(cell, str | bool)
            for row in series["values"]
            for title, cell in zip(series["columns"], row, strict=True)
            if title not in ("time", "item", "room", "topic", "host")  # the tags of the histories
        )

    return all(key in own and (same(own[key], series) or may_differ(own[key])) for key, series in others.items())


def _rows_of_series(answer: Answer) -> list[str]:
    """All rows with the name and tags of their series, sorted."""
    results = [
        result for document in documents(answer) if isinstance(document, dict) for result in document.get("results", [])
    ]
    return sorted(
        json.dumps([series.get("name"), series.get("tags"), row])
        for result in results
        for series in result.get("series", [])
        for row in series.get("values", [])
    )


def same_series_in_another_order(ours: Answer, theirs: Answer) -> bool:
    """Return True if the responses have the same rows in the same series, in any order."""
    sides = [[json.loads(row) for row in _rows_of_series(answer)] for answer in (ours, theirs)]
    return ours.status == theirs.status and bool(sides[0]) and same(*sides)


def _without_added_keywords(text: str) -> str:
    for own in ("DATA, ", "META, ", "REPAIRS, ", "SERVERS, ", "SERVER, "):
        text = text.replace(own, "")
    return text


def same_without_added_keywords(ours: Answer, theirs: Answer) -> bool:
    texts = [_without_added_keywords(json.dumps(documents(answer))) for answer in (ours, theirs)]
    return ours.status == theirs.status and texts[0] == texts[1]


def refused_by_influxdb_only(ours: Answer, theirs: Answer) -> bool:
    return b'"error"' in theirs.body and b'"error"' not in ours.body


def refused_by_dsdb_only(ours: Answer, theirs: Answer) -> bool:
    return b'"error"' in ours.body and b'"error"' not in theirs.body


@dataclass(frozen=True)
class Intended:
    """A documented difference. Without an example, ``proof`` is the path of a test that shows the difference."""

    row: str
    pattern: str = ""
    example: str = ""
    check: Check = anything
    proof: str = ""
    parameters: dict[str, str] = field(default_factory=dict)

    def accepts(self, statement: str, ours: Answer, theirs: Answer) -> bool:
        """Return True if this entry explains the difference between two responses."""
        if not self.pattern or not re.search(self.pattern, statement, re.IGNORECASE | re.DOTALL):
            return False
        return self.check(ours, theirs)


def documented_rows() -> list[str]:
    """The first cells of the table in the documentation."""
    text = DOCUMENT.read_text(encoding="utf-8").partition(HEADING)[2].partition("\n## ")[0]
    rows = [line for line in text.splitlines() if line.startswith("| ")][2:]
    return [re.split(r"(?<!\\) \| ", line[2:])[0].strip() for line in rows]

"""Checks on a healed and idle cluster that shard pruning hides no point."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from tests.fault.checks.verdict import Verdict

Query = Callable[..., list[dict[str, Any]]]
"""Runs statements on one node and returns their results, like ``FaultNode.query``."""
_FIELDS = {"unique": "value", "shared": "a", "doomed": "value", "probe": "value"}
_FEW = 10


def check_pruned(nodes: Sequence[Query], database: str, tag: str) -> Verdict:
    """Compare the count of each value of the partition tag on every node with the result of one unpruned query.

    The reads use the default level, because a read at quorum would repair what other checkers must find.
    """
    verdict = Verdict("pruned", figures={"tag": tag, "reads": 0, "pruned": 0})
    queries = [partial(query, db=database, timeout_s=60) for query in nodes]
    try:
        for text, expected in _unpruned_counts(queries[0], tag).items():
            is_pruned = bool(re.search(r", 1 of \d+ shards", str(queries[0](f"EXPLAIN {text}"))))
            counts = [sum(one["values"][0][1] for one in query(text)[0].get("series", ())) for query in queries]
            verdict.figures["reads"] += len(counts)
            verdict.figures["pruned"] += len(counts) * is_pruned
            if set(counts) != {expected} and len(verdict.problems) < _FEW:
                verdict.problems.append(f"{text}: the nodes counted {counts}, but {expected} without pruning")
    except OSError as error:
        verdict.problems.append(f"a query failed: {error}")
    if not verdict.figures["pruned"]:
        verdict.problems.append(f"no query about one value of {tag} skipped a shard")
    return verdict


def _unpruned_counts(query: Query, tag: str) -> dict[str, int]:
    """Return the statement that counts each value of the tag in each measurement, with its expected result."""
    counts = {}
    for measurement, field in _FIELDS.items():
        select = f"SELECT count({field}) FROM {measurement}"
        for series in query(f"{select} GROUP BY {tag}", prune="false")[0].get("series", ()):
            counts[f"{select} WHERE {tag} = '{series['tags'][tag]}'"] = series["values"][0][1]
    return counts

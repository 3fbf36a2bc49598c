"""The checker of default reads during a broken link."""

from __future__ import annotations

from typing import Any

import pytest

from tests.fault.checks.links import check_link_reads

LINK = {"kind": "fault", "name": "link", "touched": [1, 2], "begun": 10.0, "struck": 10.0, "healed": 20.0}
READ = {"kind": "link read", "node": 1, "way": "SQL", "begun": 13.1, "t": 14.0, "outcome": "ok", "warned": False}


@pytest.mark.parametrize(
    ("changes", "other", "counted"),
    [
        ({}, "join", ["stale"]),
        ({}, "replace", ["skipped"]),
        ({"begun": 12.9}, "join", []),
        ({"missed": []}, "join", ["verified"]),
        ({"warned": True}, "join", ["warned"]),
        ({"outcome": "refused"}, "join", ["failed"]),
    ],
)
def test_only_late_and_silent_omissions_fail(changes: dict[str, Any], other: str, counted: list[str]) -> None:
    verdict = check_link_reads([LINK, LINK | {"name": other}, READ | {"missed": [11.0]} | changes], 3.0)
    assert [name for name, count in verdict.figures.items() if count == 1] == counted
    assert verdict.ok == (counted != ["stale"])

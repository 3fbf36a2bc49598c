"""Escaping of database and measurement names as directory names."""

from __future__ import annotations

import re

from hypothesis import given
from hypothesis import strategies as st

from dsdbd.storage.path_names import MAX_NAME_BYTES, escape_name


@given(st.lists(st.text(), unique=True, min_size=2, max_size=8))
def test_directory_names_are_safe_and_distinct(names: list[str]) -> None:
    escaped = [escape_name(name) for name in names]
    assert len(set(escaped)) == len(names)
    for name in escaped:
        assert re.fullmatch(r"[A-Za-z0-9_%~-][A-Za-z0-9_%~.-]*", name) and len(name) <= MAX_NAME_BYTES
        assert not name.endswith(".tmp") and name != "corrupt"


def test_awkward_names() -> None:
    assert escape_name("cpu_load-1.5") == "cpu_load-1.5"
    assert [escape_name(name) for name in ("..", ".", "", "a/b", "a.tmp", "corrupt")] == [
        "%2E.",
        "%2E",
        "%",
        "a%2Fb",
        "a%2Etmp",
        "%63orrupt",
    ]
    long = [escape_name("x" * 5_000 + tail) for tail in "ab"]
    assert long[0] != long[1] and all(len(name) == MAX_NAME_BYTES for name in long)

"""Names of columns and files in an export."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from dsdb_cli.exporting.names import distinct, file_name


def test_duplicate_name_gets_numeric_suffix() -> None:
    assert distinct(["host", "Host", "host_1", "TIME"], ["time"]) == ["host", "Host_1", "host_1_1", "TIME_1"]


@given(st.lists(st.text(alphabet="aAbB_1", min_size=1, max_size=4)))
def test_names_are_unique_ignoring_case(names: list[str]) -> None:
    found = distinct(names, ["a"])
    assert len({name.casefold() for name in [*found, "a"]}) == len(names) + 1


def test_file_names_escape_path_and_partition_syntax() -> None:
    names = ["cpu load", "a/b", "..", "day=1", "_x", "größe", "100%", "a\0b"]
    assert list(map(file_name, names)) == ["cpu load", "a%2Fb", "%2E.", "day%3D1", "%5Fx", "größe", "100%25", "a%00b"]
    assert len(file_name("ü" * 300).encode()) <= 200

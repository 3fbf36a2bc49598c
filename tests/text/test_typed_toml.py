from __future__ import annotations

import pytest
import tomli
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.text.typed_toml import repair_toml


@pytest.mark.parametrize(
    ("typed", "value"),
    [
        ("True", "True"),
        ("yes  # since May", "yes"),
        ("/var/lib/dsdb", "/var/lib/dsdb"),
        ("“/srv/2019–2020”", "/srv/2019–2020"),
        ("“Joe’s # 1” ;", "Joe’s # 1"),
        ('"/x";', "/x"),
        ('"C:\\data"', "C:\\data"),
        ("“a”, “b”", ["a", "b"]),
        ("[ “a”， “b” ]", ["a", "b"]),
        ("\u00a0true\u200b", True),
        ("a:8091 b:8091", "a:8091 b:8091"),
    ],
)
def test_loosely_typed_values_are_repaired(typed: str, value: object) -> None:
    assert tomli.loads(repair_toml(f"[data]\nkey = {typed}\n")) == {"data": {"key": value}}


@pytest.mark.parametrize("line", ["dir = ", 'dir = "/x', "dir = \"/x'", "a = true b = false", "a: true", 'a = ["x"'])
def test_ambiguous_line_is_unchanged(line: str) -> None:
    assert repair_toml(f"{line}\nb = True\n") == f'{line}\nb = "True"\n'


def test_pasted_headers_comments_and_code_fences_are_repaired() -> None:
    text = "```toml\n\u00a0# ünix\n［meta］\nenabled ＝ yes\n```\n"
    assert tomli.loads(repair_toml(text)) == {"meta": {"enabled": "yes"}}


@given(st.text(st.sampled_from("a= \n\"'#[]{},“”\u00a0"), max_size=30))
def test_valid_toml_is_unchanged(text: str) -> None:
    try:
        tomli.loads(text)
    except tomli.TOMLDecodeError:
        assert repair_toml(text).count("\n") == text.count("\n")
    else:
        assert repair_toml(text) is text

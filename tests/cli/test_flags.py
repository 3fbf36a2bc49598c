"""Flags in the style of Go: spellings, values, errors."""

from __future__ import annotations

import pytest

from dsdb_cli.errors import UsageError
from dsdb_cli.flags import parse_flags
from dsdbd.text.flags import Kind

KINDS = {"t": Kind.TEXT, "n": Kind.INTEGER, "s": Kind.SWITCH}


@pytest.mark.parametrize(
    ("line", "values", "rest"),
    [
        ("", {}, []),
        ("-t a --t=b -n 3", {"t": "b", "n": 3}, []),
        ("-s -t -s", {"s": True, "t": "-s"}, []),
        ("-s=false word -t x", {"s": False}, ["word", "-t", "x"]),
        ("-t= -- -s", {"t": ""}, ["-s"]),
        ("- -s", {}, ["-", "-s"]),
        ("-t a=b", {"t": "a=b"}, []),
        ("-s=tRue", {"s": True}, []),
        ("--n=-4", {"n": -4}, []),
    ],
)
def test_go_style_flags(line: str, values: dict[str, object], rest: list[str]) -> None:
    parsed = parse_flags(KINDS, line.split())
    assert dict(parsed.values) == values
    assert list(parsed.rest) == rest


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("-x", "flag provided but not defined: -x"),
        ("--", ""),
        ("-t", "flag needs an argument: -t"),
        ("-n five", 'invalid value "five" for flag -n: expected a whole number'),
        ("-s=maybe", 'invalid value "maybe" for flag -s: expected a boolean'),
    ],
)
def test_invalid_flags_are_rejected(line: str, message: str) -> None:
    if not message:
        assert parse_flags(KINDS, line.split()).rest == ()
        return
    with pytest.raises(UsageError) as caught:
        parse_flags(KINDS, line.split())
    assert caught.value.message == message
    assert caught.value.exit_code == 2

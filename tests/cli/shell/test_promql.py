"""The options of the ``promql`` command, its history entries and the position of syntax errors."""

from __future__ import annotations

import pytest

from dsdb_cli.errors import ShellError
from dsdb_cli.shell.history import history_entry
from dsdb_cli.shell.promql import PromqlRequest, error_marker, request_of

NOW_S = 99_999.25


@pytest.mark.parametrize(
    ("argument", "parameters"),
    [
        ("up", {"query": "up"}),
        ("time==5", {"query": "time==5"}),
        ('a{time="1;"} ; # done;', {"query": 'a{time="1;"}'}),
        ("a # one;\n+ b # two;", {"query": "a # one;\n+ b # two;"}),
        ("time=now -up", {"query": "-up", "time": "100000"}),
        ("time=-1h30m\nup", {"query": "up", "time": "94600"}),
        ("time=now-500ms up", {"query": "up", "time": "99999.5"}),
        ("time=0 up", {"query": "up", "time": "0"}),
        ("time=1767225600.123 up", {"query": "up", "time": "1767225600.123"}),
        ("time=1970-01-01T02:00:00+01:00 up", {"query": "up", "time": "3600"}),
        ("start=-1h up", {"query": "up", "start": "96400", "end": "100000", "step": "15"}),
        ("start=1 end=2 up", {"query": "up", "start": "1", "end": "2", "step": "1"}),
        ("step=5m end=1970-01-02 start=0 up", {"query": "up", "start": "0", "end": "86400", "step": "5m"}),
    ],
)
def test_options_select_the_request(argument: str, parameters: dict[str, str]) -> None:
    assert request_of(argument, NOW_S) == PromqlRequest("query_range" if "step" in parameters else "query", parameters)


@pytest.mark.parametrize(
    ("argument", "message"),
    [
        ("", "requires an expression"),
        ("time=0 # nothing", "requires an expression"),
        ("up=1", 'Unknown promql option "up"'),
        ("step=1m up", "start= with optional"),
        ("time=0 start=0 up", "either time="),
        ("time=1h up", 'Invalid time "1h"'),
        ("start=- up", 'Invalid start "-"'),
        ("start=0 end=2026-13-01 up", 'Invalid end "2026-13-01"'),
    ],
)
def test_invalid_options_are_explained(argument: str, message: str) -> None:
    with pytest.raises(ShellError, match=message):
        request_of(argument, NOW_S)


def test_caret_marks_the_position_of_a_syntax_error() -> None:
    assert error_marker("a +\n\tb c", 'invalid parameter "query": 2:4: parse error: x') == " b c\n   ^"
    assert error_marker("a +", "1:4: parse error: x") == "a +\n   ^"
    assert error_marker("a", "2:1: parse error: x") is None
    assert error_marker("a", "timeout at 1:1") is None


def test_comment_does_not_hide_later_lines_in_the_history() -> None:
    assert history_entry('promql a{b="#"}# one\n+ c') == 'promql a{b="#"} + c'
    assert history_entry("promql a # one") == "promql a # one"

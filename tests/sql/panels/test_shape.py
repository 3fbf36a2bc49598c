"""A shape hides only the strings that a WHERE clause compares directly."""

import pytest

from dsdbd.sql.panels.shape import microseconds, shape_of

HEAD = "SELECT date_trunc('hour', time) AS \"it's where\", avg(v) FROM cpu WHERE "


def test_only_the_compared_strings_are_separated():
    rest = "\"a'b\" IN ('x', 'it''s') AND time > now() - interval '1 hour' AND time < '--' ORDER BY 'z'"
    shape = shape_of(HEAD + rest)
    assert shape.literals == ["x", "it's", "--"]
    assert shape.text == HEAD + "\"a'b\" IN ('', '') AND time > now() - interval '1 hour' AND time < '' ORDER BY 'z'"


@pytest.mark.parametrize(
    "rest",
    [
        "time > '2020-01-01'::date",
        "time > '2020-01-01'::timestamptz(0)",
        "time > DATE '2020-01-01'",
        "host = lower('a')",
        "host = 'a' || 'b'",
        "host = 'a'\n'b'",
        "host = 'a' COLLATE nocase",
        "host = E'a'",
        "host = 'a\\'",
        "host = 'a\0'",
        "host = ''",
        "host = $1",
        "host = 'a' OR host = 'b'",
        "host = 'a' GROUP BY 1 -- comment",
        "host = '" + "a" * 5_000 + "'",
    ],
)
def test_other_conditions_have_no_shape(rest):
    assert shape_of(HEAD + rest) is None


@pytest.mark.parametrize("head", ["SELECT 1 /* '", "SELECT 1 -- '", "SELECT $$'"])
def test_a_hidden_quote_cannot_shift_the_literals(head):
    assert shape_of(f"{head} ' FROM cpu WHERE host = 'a'") is None


def test_times():
    assert microseconds("1970-01-01") == microseconds("1970-01-01 05:30:00+05:30") == 0
    assert microseconds("1969-12-31T23:59:59.999999Z") == -1
    assert microseconds("1970-01-01T00:00:00.0000001Z") is microseconds("1970-02-30") is microseconds("now") is None

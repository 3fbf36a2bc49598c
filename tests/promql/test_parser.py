"""Syntax errors have a position, and no input crashes the parser or the evaluator."""

import contextlib
import random
import re

import pytest

from dsdbd.errors import QueryParseError
from dsdbd.limits import MAX_PROMQL_CHARS, MAX_PROMQL_DEPTH
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.evaluation.aggregations import AGGREGATIONS
from dsdbd.promql.evaluation.budget import Limits
from dsdbd.promql.evaluation.evaluator import FUNCTIONS
from dsdbd.promql.evaluation.steps import Query
from dsdbd.promql.execution import evaluate
from dsdbd.promql.reading.runs import FoundSamples
from dsdbd.promql.response import query_data
from dsdbd.promql.syntax.durations import QueryTimes
from dsdbd.promql.syntax.parser import parse
from dsdbd.query.cancel import never_cancelled
from tests.helpers.examples import by_profile
from tests.reference.promql.generator import Generator


def run(text):
    """Return the encoded result of an instant query on an empty database."""
    query = Query(parse(text, AGGREGATIONS, FUNCTIONS), 1000, 1000)
    found = {selection: FoundSamples() for selection in query.selections(query.steps())}
    return b"".join(query_data(evaluate(query, query.steps(), found, Limits(), never_cancelled).value, 1000))


@pytest.mark.parametrize(
    ("text", "position", "reason"),
    [
        ("", "1:1", "unexpected end of input"),
        ("sum(up", "1:7", "unexpected end of input"),
        ("up +\n  * 2", "2:3", 'unexpected "*"'),
        ('up{a="b}', "1:6", "unterminated quoted string"),
        ('up{a="b" or c="d"}', "1:10", 'unexpected "or"'),
        ('up{a=~"("}', "1:7", "missing closing )"),
        (r'up{a=~"\."}', "1:7", "unknown escape sequence"),
        ('{a=""}', "1:1", "at least one non-empty matcher"),
        ("up[0s]", "1:4", "greater than 0"),
        ("up[5x]", "1:4", "bad number or duration"),
        ("1 + rate(up)", "1:5", "expected type range vector"),
        ("1 + nothing(up)", "1:5", "unknown function"),
        ("limitk(1, up)", "1:1", "experimental"),
        ("limitk by (job) (1, up)", "1:1", "experimental"),
        ("up[5m / (1 - 1)]", "1:7", "division by zero"),
        ("up[5m % 0]", "1:7", "modulo by zero"),
        ("up[1m - 2m]", "1:4", "greater than 0"),
        ("up[5m:step()]", "1:7", "greater than 0"),
        ("up[200y * 2]", "1:4", "out of range"),
        ("up offset (9 ^ 999)", "1:11", "NaN or infinite"),
        ("up[min_of(1, (-1) ^ 0.5)]", "1:4", "NaN or infinite"),
        ("up[5m * up]", "1:9", "expected a duration"),
    ],
)
def test_error_has_position_and_reason(text, position, reason):
    with pytest.raises(QueryParseError, match=f"^{position}: parse error: .*{re.escape(reason)}"):
        run(text)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "after"), [("(", ")"), ("abs(", ")"), ("sum(", ")"), ("-", ""), ("", "+1"), ("", "^1"), ("", " or x")]
)
def test_depth_is_limited(before, after):
    depth = MAX_PROMQL_DEPTH - 2
    assert b'"value"' in run(f"{before * depth}vector(1){after * depth}")
    with pytest.raises(QueryParseError, match="MAX_PROMQL_DEPTH"):
        run(f"{before * 20_000}vector(1){after * 20_000}")


@pytest.mark.parametrize(
    ("text", "plain"),
    [
        ("x[1m + 2m * 3]", "x[7m]"),
        ("x[1h - 10m - 5m:1m / 2 / 3]", "x[45m:10s]"),
        ("x[2 ^ 3 ^ 2 % 500]", "x[12s]"),
        ("x[2 / 3]", "x[666ms]"),
        ("x[1s1ms]", "x[1001ms]"),
        ("x[max_of(step() * 4, 30s):min_of(RANGE(), 1d)]", "x[1m:1h]"),
        ("x offset (-3 ^ 2 * 2 ^ -1)", "x offset -4500ms"),
        ("x offset (-7 % 4)", "x offset -3s"),
        ("x offset step() * 3", "(x offset 15s) * 3"),
        ("x offset -(1m + 1m) * 3", "(x offset -2m) * 3"),
        ("x offset (1m + 1m) * 3", "x offset 6m"),
    ],
)
def test_duration_arithmetic(text, plain):
    assert parse(text, AGGREGATIONS, FUNCTIONS, QueryTimes(15_000, 3_600_000)) == parse(plain, AGGREGATIONS, FUNCTIONS)


@pytest.mark.parametrize("part", ["(", "-", "1^", "1+", "min_of("])
def test_duration_arithmetic_is_limited(part):
    with pytest.raises(QueryParseError, match=r"MAX_PROMQL_(DEPTH|ELEMENTS)"):
        run(f"{'(' * 190}x[{part * 20_000}1]")


def test_single_selector_is_parsed_as_the_library_parses_it():
    generator = Generator(random.Random(1))
    for _ in range(200):
        text = generator.series() + generator.modifiers()
        assert parse(text, AGGREGATIONS, FUNCTIONS) == parse(f"({text})", AGGREGATIONS, FUNCTIONS)


def test_length_is_limited():
    with pytest.raises(QueryParseError, match="MAX_PROMQL_CHARS"):
        run("x" * (MAX_PROMQL_CHARS + 1))
    with pytest.raises(QueryParseError, match="MAX_PROMQL_ELEMENTS"):
        run("x{" + 'a="b",' * 5000 + "}")


@pytest.mark.slow
def test_mutated_queries_are_evaluated_or_rejected():
    choose, accepted, count = random.Random(1), 0, by_profile(quick=1500, full=100_000)
    words = [*sorted(FUNCTIONS | AGGREGATIONS), *'()[]{},:@-+"é', '"a"', "NaN", "Inf", "1e18", "200y", "bool", ""]
    words += ["vector(1)", "[5m]", "[5m:]", " offset 1m", " @ 4e15", " @ -4e15", "time()", ", 1", "x"] * 5
    for _ in range(count):
        text = re.sub(r"\b(level|state)\b(?![{\[|])", "vector(2)", Generator(choose).expression().for_dsdb)
        tokens = re.findall(r'"[^"]*"|[\w.]+|.', text)
        for _ in range(choose.randint(1, 2)):
            at = choose.randrange(len(tokens) + 1)
            tokens[at : at + choose.randrange(3)] = [choose.choice(choose.choice((words, tokens)))]
        try:
            accepted += bool(run("".join(tokens)))
        except (QueryParseError, EvaluationError):
            pass
        except Exception as error:
            error.add_note("".join(tokens))
            raise
    assert accepted > count // 30


@pytest.mark.slow_except(name=["label_join", "sort_desc", "time"])
@pytest.mark.parametrize("name", sorted(FUNCTIONS | AGGREGATIONS))
def test_any_arguments_are_evaluated_or_rejected(name):
    kinds = ("1", '"a"', "vector(1)", "vector(1)[5m:]")
    lists = [[], *([a] for a in kinds), *([a, b] for a in kinds for b in kinds)]
    lists += [[*start, c] for start in lists[5:] for c in kinds] + [["x", *['"a"'] * 3, last] for last in kinds]
    accepted = 0
    for arguments in lists:
        with contextlib.suppress(QueryParseError):
            accepted += bool(run(f"{name}({', '.join(arguments)})"))
    assert accepted in (1, 2)

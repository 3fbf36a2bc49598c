"""A formatted query has the layout of Prometheus 3, and the meaning of the original."""

import random

import pytest

from dsdbd.promql.evaluation.aggregations import AGGREGATIONS
from dsdbd.promql.evaluation.evaluator import FUNCTIONS
from dsdbd.promql.syntax.durations import QueryTimes
from dsdbd.promql.syntax.formatting import format_query
from dsdbd.promql.syntax.parser import parse
from tests.helpers.examples import by_profile
from tests.reference.promql.generator import Generator

LONG = "x" * 50
FORMATTED = {
    "SUM(rate(a{z='1',b=~`\\d`}[300s] offset 1h @ 5)) BY(job,'a.b') # note": (
        'sum by (job, "a.b") (rate(a{b=~"\\\\d",z="1"}[5m] @ 5.000 offset 1h))'
    ),
    '{"a.b","c d"!="\\n\\x01é"}': '{"c d"!="\\n\\x01é",__name__="a.b"}',
    "a>bool on()group_left b unless ignoring() c": "a > bool on () group_left () b unless c",
    "-(1e3+0x10)^-Inf*90s": "-(1000 + 16) ^ -Inf * 1m30s",
    "topk without(a)(1,max_over_time(a[14d:]offset -90d))": "topk without (a) (1, max_over_time(a[2w:] offset -90d))",
    "rate(a[2*step()+max_of(1m,-5)] offset (1h/2))": "rate(a[2 * step() + max_of(1m, -5)] offset (1h / 2))",
    f"sum by(a)(clamp_min({LONG}/({LONG}+{LONG}),1))": (
        f"sum by (a) (\n  clamp_min(\n      {LONG}\n    /\n      (\n          {LONG}\n        +\n          {LONG}\n"
        "      ),\n    1\n  )\n)"
    ),
}
"""Queries and the results of Prometheus 3.14, which ``make clients`` verifies."""


def meaning(query):
    """Return the syntax tree with sorted matchers."""

    def sort(node):
        if hasattr(node, "__struct_fields__"):
            parts = {name: getattr(node, name) for name in node.__struct_fields__}
            return type(node), {name: sorted(one) if name == "matchers" else sort(one) for name, one in parts.items()}
        return list(map(sort, node)) if isinstance(node, tuple) else repr(node) if isinstance(node, float) else node

    return sort(parse(query, AGGREGATIONS, FUNCTIONS, QueryTimes(15_000, 600_000)))


@pytest.mark.parametrize("query", FORMATTED)
def test_layout(query):
    assert format_query(query, AGGREGATIONS, FUNCTIONS) == FORMATTED[query]


def test_meaning_is_unchanged():
    generator = Generator(random.Random(1))
    for query in [*FORMATTED, *(generator.expression().for_dsdb for _ in range(by_profile(quick=200, full=20_000)))]:
        formatted = format_query(query, AGGREGATIONS, FUNCTIONS)
        assert meaning(formatted) == meaning(query), query
        assert format_query(formatted, AGGREGATIONS, FUNCTIONS) == formatted

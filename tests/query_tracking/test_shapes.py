"""Statement shapes keep the names and the structure of a statement, and none of its values."""

import random

import pytest

from dsdbd.influxql import parse
from dsdbd.influxql.format.expressions import quote_string
from dsdbd.limits import MAX_SHAPE_CHARS
from dsdbd.query_tracking.shapes import fingerprint, shapes_of

SHAPES = {
    "influxql": {
        'select mean("v 1")/2 from cpu2 where host=~/^(a|it\'s)$/ and time>=17000ms group by time(10s) fill(-1)': (
            'SELECT mean("v 1") / ? FROM cpu2 WHERE host =~ ? AND time >= ? GROUP BY time(?) fill(?)'
        ),
        "SELECT /it's/ FROM rp./^c\\/1/ WHERE a = 'x' -- note": "SELECT /it's/ FROM rp./^c\\/1/ WHERE a = ?",
        "SELECT v FROM m WHERE (h::tag = 'a' OR h::tag = $b) AND ok = true": (
            "SELECT v FROM m WHERE (h::tag = ?) AND ok = ?"
        ),
        "SELECT v FROM m WHERE xh = 1 OR h = \u2018b\u2019": "SELECT v FROM m WHERE xh = ? OR h = ?",
        "SELECT v FROM m WHERE time > now()-1h AND a = 'open": "SELECT v FROM m WHERE time > now() - ? AND a = ?",
        "create user ann with pasword top-secret": "CREATE USER …",
        'SET PASSWORD FOR ann = "secret"': "SET PASSWORD …",
    },
    "sql": {
        "select a /*/ x */ from t /* x /* y */ secret": "SELECT a FROM t",
        "select a from t /* x /* y */ z */ where b in (1, -2.5e-3,'it''s') limit $1;": (
            "SELECT a FROM t WHERE b IN (?) LIMIT ?"
        ),
        "SELECT 'c:\\' || E'\\'x' || $q$ ' $q$ || $$y$$, \"a\"\"1\"": 'SELECT ? || ? || ? || ?, "a""1"',
        "VALUES (1, 'a'), (2, 'b')": "VALUES (?, ?)",
    },
    "promql": {
        'sum BY(job)(rate(a:b5m{i=~"x\\"y",j!=`z`}[5m:1m] offset -1d)) # note': (
            "sum by (job)(rate(a:b5m{i =~ ?, j != ?}[?:?] offset ?))"
        ),
        '{__name__="up"} > 0.5': '{__name__ = "up"} > ?',
        'label_join({"a.b", "c.d"="x"}, "y", "z")': 'label_join({"a.b", "c.d" = ?}, ?, ?)',
        'label/job/values up{a="b"}': "label/job/values up{a = ?}",
    },
}


@pytest.mark.parametrize(("language", "text"), [(language, text) for language in SHAPES for text in SHAPES[language]])
def test_shape(language, text):
    assert shapes_of(language, text) == (SHAPES[language][text],)


@pytest.mark.slow
def test_values_never_change_the_shapes_of_the_statements_that_the_parser_finds():
    rng = random.Random(1)
    for _ in range(500):
        value = "".join(rng.choices(["'", '"', ";", "/", "--", "/*", "\\", "\n", "é", "=", " ", "7", "x"], k=6))
        regex = "^" + value.replace("\\", "").replace("\n", "").replace("/", "\\/")
        text = f";SELECT a / 2 FROM m WHERE k = {quote_string(value)};; SHOW SERIES WHERE k !~ /{regex}/ LIMIT 1;"
        assert len(parse(text)) == 2
        assert shapes_of("influxql", text) == ("SELECT a / ? FROM m WHERE k = ?", "SHOW SERIES WHERE k !~ ? LIMIT ?")


@pytest.mark.slow
@pytest.mark.parametrize("language", SHAPES)
def test_equal_fingerprints_have_equal_shapes(language):
    rng, known = random.Random(2), {}
    names = ["a", "a1", "a2", "__name__", '"t=1"', '"t=2"', '"id=1700000000"', '"id=1700000001"']
    values = [*names, '"x"', '"y"', "'x'", "'y'", "'z='", "1700000000", "1700000001", "1700000001ms", "/^x$/", "/^y$/"]
    texts = {
        rng.choice(["{%s}", "WHERE %s"])
        % (rng.choice(names) + rng.choice(["=", " = ", "=~", ">"]) + rng.choice(values))
        for _ in range(5000)
    }
    for text in sorted(texts):
        assert known.setdefault(fingerprint(language, text), shapes_of(language, text)) == shapes_of(language, text), (
            text
        )
    assert len(known) < len(texts)


@pytest.mark.slow
@pytest.mark.parametrize("language", SHAPES)
def test_any_text_has_bounded_shapes(language):
    rng = random.Random(3)
    pieces = [*"'\"`/*-#$\\;({[,= \n\0\ud800e1", "/*", "a = 1 OR "]
    texts = ["".join(rng.choices(pieces, k=8)) for _ in range(2000)] + [piece * 100_000 for piece in pieces]
    assert max(len(shape) for text in texts for shape in shapes_of(language, text)) == MAX_SHAPE_CHARS + 1

"""Long lists of alternatives match the same strings as in RE2, and do not lift the limits of other patterns."""

import random
from collections import Counter

import pyarrow as pa
import pytest
import re2

from dsdbd.errors import QueryParseError
from dsdbd.influxql import parse
from dsdbd.limits import MAX_EMBEDDED_LIST_CHARS, MAX_LITERAL_LIST_CHARS, MAX_QUERY_CHARS
from dsdbd.model import literal_lists, patterns
from dsdbd.model.literal_lists import list_pattern, parse_alternatives
from tests.helpers.examples import by_profile

FORMS = [
    *("^(L)$", "^(?:L)$", "^(?s:^(L)$)$", "(^(L)$)", "^((L))$", "^L$", "(^L$)", "^(L$)", "(^L)$", "(L)", "L", "^(L)"),
    *("^(L):.*$", "^a(L)b$", "(?i)^(L)$", "^(L)+$", "^((L)b){2}$", "^(L)?$", r"\b(L)\b", "^(a)*(L)$", "^(L)(L)$"),
    *("^[^L]$", "^[^]L]$", "^[^[:digit:]L]$", "^[ab](L)$", r"^\QL\E$", r"^(L)\Q\E*$", "^(L|b+)$", "^(L))$", "^((L)$"),
]
PIECES = [*"aabbAé- :]}\n", r"\.", "\\\\", r"\|", r"\(", r"\ ", r"\$"]


def compiled(pattern):
    try:
        return re2.compile(pattern)
    except re2.error:
        return None


@pytest.mark.slow
def test_lists_match_like_regular_expressions(monkeypatch):
    for module in (patterns, literal_lists):
        monkeypatch.setattr(module, "SHORT_CHARS", 4)
    monkeypatch.setattr(patterns, "_PIECE_CHARS", 32)
    monkeypatch.setattr(patterns, "literal_alternatives", parse_alternatives)
    rng, kinds, count = random.Random(1), Counter(), by_profile(quick=450, full=1500)
    for _ in range(count):
        monkeypatch.setattr(patterns, "_MAX_TEXTS_WITHOUT_ARROW", rng.choice([0, 1000]))
        pieces = PIECES + rng.choice([[], [], [".", "^", "$"], [r"\d", "a*", "(?i)"]])
        items = ["".join(rng.choices(pieces, k=rng.randrange(4))) for _ in range(rng.choice([1, 3, 20, 30]))]
        text = rng.choice(FORMS).replace("L", "|".join(items))
        pattern, reference = patterns.pattern_of.__wrapped__(text), compiled(text)
        assert (compiled(pattern.core) is None) == (reference is None), text
        if reference is not None:
            kinds[type(pattern)] += 1
            words = ["", *"abB:\n", *(re2.sub(r"\\(.)", r"\1", one) for one in items)]
            texts = words + ["".join(rng.choices(words, k=rng.randint(2, 4))) for _ in range(20)]
            expected = [reference.search(one) is not None for one in texts]
            assert list(map(pattern.matches, texts)) == pattern.mask(pa.array(texts)).tolist() == expected, text
    assert len(kinds) == 3
    assert min(kinds.values()) > count / 15


def test_any_strings_can_be_listed():
    rng = random.Random(1)
    texts = tuple("".join(rng.choices("aé\\.+*?()|[]{}^$/ ", k=rng.randrange(5))) for _ in range(2000))
    assert parse_alternatives(list_pattern(texts)) == texts


@pytest.mark.slow_except(chars=[100000])
@pytest.mark.parametrize(
    ("statement", "chars", "reason"),
    [
        ("SELECT v FROM m WHERE k =~ /^(@)+$/", 100_000, "MAX_REGEX_CHARS"),
        ("SELECT v FROM m WHERE k =~ /^(@$/", 100_000, "missing closing"),
        ("SELECT v FROM m WHERE k =~ /(@)/", MAX_EMBEDDED_LIST_CHARS, "with other syntax around it"),
        ("SELECT v FROM m WHERE k =~ /^(@)$/", MAX_LITERAL_LIST_CHARS, f"limit is {MAX_LITERAL_LIST_CHARS};"),
        ("SELECT v FROM m WHERE k = '~ /' OR @ = '/'", MAX_QUERY_CHARS, f"limit is {MAX_QUERY_CHARS};"),
        ("SHOW SERIES; DELETE FROM m WHERE k =~ /^(@)$/", 100_000, "MAX_REGEX_CHARS"),
    ],
)
def test_limits(statement, chars, reason):
    with pytest.raises(QueryParseError, match=reason):
        parse(statement.replace("@", ("a" * 63 + "|") * (chars // 64) + "b"))

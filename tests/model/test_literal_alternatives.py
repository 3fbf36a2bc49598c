"""Regular expressions that only list literal strings are recognized correctly, with RE2 as the reference."""

from __future__ import annotations

import random

import pytest
import re2

from dsdbd.model.literal_lists import literal_alternatives

PIECES = [
    "a",
    "b",
    "é",
    "-",
    " ",
    "\n",
    "|",
    "|",
    r"\.",
    r"\-",
    "\\\\",
    r"\|",
    r"\$",
    r"\_",
    r"\d",
    ".",
    "*",
    "(",
    ")",
    "$",
]


def test_grafana_patterns_are_recognized():
    assert literal_alternatives("^web007$") == ("web007",)
    assert literal_alternatives(r"^(a\.example|b\-1|\/var)$") == ("a.example", "b-1", "/var")
    assert [literal_alternatives(one) for one in ("^a|b$", "^(a|)$", "^$", "^a", "(?i)^a$", "^a$\n")] == [None] * 6


@pytest.mark.slow
def test_extracted_literals_are_exactly_the_matching_strings():
    rng, recognized = random.Random(1), 0
    for _ in range(5_000):
        body = "".join(rng.choices(PIECES, k=rng.randint(1, 4)))
        pattern = rng.choice(["^{}$", "^({})$"]).format(body)
        texts = literal_alternatives(pattern)
        if texts is not None:
            recognized += 1
            for text in {"", "a", body, *texts, *(one + end for one in texts for end in "a\n")}:
                assert (re2.search(pattern, text) is not None) == (text in texts), (pattern, text)
    assert recognized > 1_000

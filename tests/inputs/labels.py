"""Generates label sets with the characters that are special in series keys, line protocol or text files."""

from __future__ import annotations

import random

_PARTS = [*'\\\\\\,, ==""\'#{\n\r\t\0\v\f\x1c\x85\u2028\u2029\ufeff\ufdd0\ufdd0nrué\U0001f600', "\\ ", "\\="]


def label_sets(seed: int, count: int, metrics: int) -> list[dict[str, str]]:
    """Return up to ``count`` distinct label sets, with up to ``metrics`` different values of ``__name__``."""
    choose = random.Random(seed)

    def text() -> str:
        return "".join(choose.choices(_PARTS, k=choose.randint(1, 4)))

    names, keys = [text() for _ in range(metrics)], [text() for _ in range(metrics)]
    made = [
        {"__name__": choose.choice(names), **{choose.choice(keys): text() for _ in range(choose.randrange(4))}}
        for _ in range(count)
    ]
    return [dict(labels) for labels in dict.fromkeys(tuple(sorted(labels.items())) for labels in made)]

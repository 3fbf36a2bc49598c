"""Indexed tombstones give the same results as testing each one, and unrelated tombstones are not evaluated."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from random import Random

import numpy as np
import pytest

from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagMatches, TagPredicate, matches
from dsdbd.model.series import Series
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.tombstone import NO_TOMBSTONES, Tombstone, add_tombstones, deleted_rows, deletion_masks
from dsdbd.storage.index.series_index import SeriesIndex
from tests.helpers.examples import by_profile
from tests.storage.storage_model import open_store, put

VALUES = ["", "a", "b", "ab", "A", "é", "a.b"]
PATTERNS = ["a", "^a", "b$", "^$", "", "(?i)^a$", "^(a|b)$", "^.$", r"^a\.b$", r"\Qa.", "^a|^é", r"\bb"]


def random_predicate(random: Random, depth: int = 2) -> TagPredicate:
    if depth and random.random() < 0.5:
        parts = tuple(random_predicate(random, depth - 1) for _ in range(random.choice([0, 1, 2, 2, 2, 3])))
        return random.choice([AllOf, AnyOf])(parts)
    kind, texts = random.choice([(TagEquals, VALUES), (TagMatches, PATTERNS)])
    return kind(random.choice("xxyyz"), random.choice(texts), random.random() < 0.2)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=5, full=20)))
def test_index_agrees_with_testing_each_tombstone(seed: int) -> None:
    random, index = Random(seed), SeriesIndex()
    series = [Series("m", tuple(tag for tag in (("x", x), ("y", y)) if tag[1])) for x in VALUES for y in VALUES]
    by_number = {index.number(one.key()): one for one in series}
    generations = [NO_TOMBSTONES]
    for _ in range(60):
        known, start = random.choice(generations[-3:]), random.randrange(8)
        predicate = random_predicate(random) if random.random() < 0.9 else None
        new = Tombstone("m", predicate, start, start + random.randrange(3), random.randrange(9))
        assert known.is_independent(new) == (not any(one.covers(new) or new.covers(one) for one in known))
        assert known.covers(new) == any(one.covers(new) for one in known)
        generations.append(known.extended([new]))
        numbers = np.array(random.sample(range(len(series)), random.choice([1, 1, 3, 40])))
        masks = deletion_masks(known, numbers, index.select, start, start, index.subset("m", numbers))
        rows = Rows(np.arange(len(numbers)), np.full(len(numbers), start), np.full(len(numbers), 2), {})
        hidden = deleted_rows(masks, rows)
        applying = [one.predicate for one in known if one.min_ns <= start <= one.max_ns and one.version > 2]
        expected = [n for n in numbers if any(one is None or matches(one, by_number[n]) for one in applying)]
        assert ([] if hidden is None else numbers[hidden].tolist()) == expected


@pytest.mark.parametrize(
    "predicate",
    [
        lambda n: TagEquals("host", f"h{n}"),
        lambda n: AllOf((TagEquals("zone", "z"), AnyOf((TagEquals("host", f"h{n}"), TagEquals("rack", f"r{n}"))))),
        lambda n: TagMatches("host", f"^(h{n}|other)$"),
        lambda n: TagMatches("host", f"^[a-z]{n}$"),
    ],
)
def test_other_series_and_times_are_skipped(predicate: Callable[[int], TagPredicate]) -> None:
    index = SeriesIndex()
    tombstones = NO_TOMBSTONES.extended([Tombstone("m", predicate(n), n, n, 1) for n in range(600)])
    for host, expected in ((7, [predicate(7)]), (590, [predicate(590)]), (600, [])):
        series = index.subset("m", index.numbers([b"m,host=h%d,zone=z" % host]))
        assert tombstones.predicates(0, 1_000, series) == expected
    assert tombstones.predicates(5, 5) == [predicate(5)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=3, full=10)))
def test_summary_and_tombstones_follow_each_delete(tmp_path: Path, seed: int) -> None:
    random, added = Random(seed), []
    hosts = [f"h{n}" for n in range(random.choice([2, 20]))]
    with closing(open_store(tmp_path)) as store:
        for version in range(1, 40):
            if version == 1 or random.random() < 0.3:
                put(
                    store,
                    version,
                    [(host, random.randrange(4), random.choice([{"f": 1.0}] * 9 + [{"i": 1}])) for host in hosts],
                )
            elif random.random() < 0.2:
                store.flush()
            else:
                predicate = random.choice([None, TagEquals("host", random.choice(hosts), random.random() < 0.5)])
                added.append(Tombstone("m", predicate, *sorted(random.choices(range(4), k=2)), version))
                store.shard(1).delete(added[-1])
            shard = store.shard(1)
            assert set(shard.tombstones()) == set(add_tombstones((), added))
            summary, (live, fields) = shard.schema.summary("m"), shard.schema.live_contents("m")
            assert summary.fields == fields
            assert summary.tags == shard.state.made["m"].index.tag_keys(live)

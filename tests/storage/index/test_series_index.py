import json
import subprocess
import sys
import threading
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dsdbd.errors import CorruptData
from dsdbd.model.predicate import EVERY_SERIES, AllOf, AnyOf, TagEquals, TagMatches, TagPredicate, matches
from dsdbd.model.scan import SeriesSet, TagColumn
from dsdbd.model.series import Series, parse_key
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.storage.index.hash_table import HashTable
from dsdbd.storage.index.series_index import SeriesIndex
from dsdbd.storage.index.tag_values import ValueDictionary
from tests.helpers.examples import examples

NAMES = st.sampled_from(["a", "b", "c", "a b", "a,b", "é", "a\\b"])
VALUES = st.sampled_from(["x", "y", "xy", "z", "x y", "x!", "x=y", "x,y", "ü", "\\", "x\\y", '"q"', "x\n"])
PLAIN_VALUES = st.sampled_from(["x", "y", "xy", "z", "x!", "x-", "ü", '"q"'])
PATTERNS = st.sampled_from(["x", "^$", ".*", "^x|z$", "^(x|y|q)$", "(?i)X", "[^x]", r"\\"])


def tags_of(values: st.SearchStrategy[str]) -> st.SearchStrategy[dict[str, str]]:
    return st.dictionaries(NAMES, values, max_size=4)


predicates = st.recursive(
    st.one_of(
        st.builds(TagEquals, NAMES, st.one_of(st.just(""), st.just("absent"), VALUES), st.booleans()),
        st.builds(TagMatches, NAMES, PATTERNS, st.booleans()),
    ),
    lambda inner: st.one_of(
        st.builds(AllOf, st.lists(inner, max_size=3).map(tuple)),
        st.builds(AnyOf, st.lists(inner, max_size=12).map(tuple)),
    ),
    max_leaves=12,
)
hashes: st.SearchStrategy[Callable[[Any], int]] = st.sampled_from([hash, len, lambda _: -7])


def key_of(tags: dict[str, str], measurement: str = "m") -> bytes:
    return Series(measurement, tuple(sorted(tags.items()))).key()


def multiplied(many: list[dict[str, str]], times: int) -> list[bytes]:
    """Expand each series with an extra high-cardinality tag, producing enough keys for the columnar path."""
    return [key_of({**tags, "n": f"v{number}"}) for tags in many for number in range(times)]


def as_columns(many: Sequence[Series]) -> dict[str, TagColumn]:
    return dict(SeriesSet.of("m", many).tags)


def check(index: SeriesIndex, given_keys: Sequence[bytes], predicate: TagPredicate) -> None:
    """Check that the index contains the keys, and selects and orders them as the reference does."""
    numbers = index.numbers(given_keys).tolist()
    distinct = set(given_keys)
    assert [index.keys[number] for number in numbers] == list(given_keys)
    assert len(index) == len(distinct) == len(set(numbers))
    assert list(index.keys) == [index.keys[number] for number in range(len(index))]
    series = [parse_key(key) for key in index.keys]
    chosen = index.select(predicate)
    assert chosen.tolist() == [number for number, one in enumerate(series) if matches(predicate, one)]
    subset = index.subset("m", chosen)
    assert subset.series_keys() == [index.keys[number] for number in chosen.tolist()]
    for name in [*subset.tags, "absent"]:
        assert subset.texts(name) == [series[number].tag(name) for number in chosen.tolist()]
    for column in subset.tags.values():
        assert column.to_arrow().to_pylist() == [column.values[c] if c >= 0 else None for c in column.codes.tolist()]
        used = {column.values[code] for code in column.codes.tolist() if code >= 0}
        assert set(pa.array(column.distinct()).to_pylist()) == used
    ordered = [index.keys[number] for number in index.in_key_order(chosen[::-1]).tolist()]
    assert ordered == sorted(subset.series_keys())
    assert index.tag_keys(np.arange(len(index))) == {name for one in series for name, _ in one.tags}


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(80))
@given(st.lists(tags_of(VALUES), max_size=12), predicates, hashes)
def test_single_series_agree_with_the_reference(
    many: list[dict[str, str]], predicate: TagPredicate, hash_of: Callable[[Any], int]
) -> None:
    index = SeriesIndex(hash_of)
    keys = [key_of(tags) for tags in many]
    assert [index.number(key) for key in keys] == index.numbers(keys).tolist()
    check(index, keys, predicate)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(60))
@given(
    st.lists(st.tuples(st.lists(tags_of(VALUES), max_size=4), st.sampled_from([1, 20, 40])), max_size=4),
    predicates,
    hashes,
)
def test_bulk_added_series_agree_with_the_reference(
    batches: list[tuple[list[dict[str, str]], int]], predicate: TagPredicate, hash_of: Callable[[Any], int]
) -> None:
    index = SeriesIndex(hash_of)
    keys = []
    for many, times in batches:
        keys += multiplied(many, times)
        index.numbers(keys)
    check(index, keys, predicate)


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(60))
@given(
    st.lists(st.tuples(tags_of(st.one_of(PLAIN_VALUES, VALUES)), st.sampled_from([1, 30])), max_size=6),
    st.booleans(),
    predicates,
    hashes,
)
def test_tag_columns_get_the_same_ids_as_keys(
    batches: list[tuple[dict[str, str], int]],
    keys_first: bool,
    predicate: TagPredicate,
    hash_of: Callable[[Any], int],
) -> None:
    keys = list(dict.fromkeys(key for tags, times in batches for key in multiplied([tags], times)))
    # A tag value that ends in a backslash denotes a different series once it is in a key. Use the series as parsed from
    # the key.
    series = [parse_key(key) for key in keys]
    keys = [one.key() for one in series]
    index = SeriesIndex(hash_of)
    known = keys[: len(keys) // 2]
    by_key = index.numbers(known) if keys_first else None
    by_columns = index.numbers_of_columns("m", as_columns(series)) if series else np.empty(0, dtype=np.int64)
    if by_key is not None:
        assert by_columns[: len(known)].tolist() == by_key.tolist()
    assert by_columns.tolist() == index.numbers(keys).tolist()
    check(index, keys, predicate)


@pytest.mark.parametrize("hash_of", [hash, len, lambda _: 5])
def test_hash_collisions_within_a_batch_do_not_hide_series(hash_of: Callable[[Any], int]) -> None:
    index = SeriesIndex(hash_of)
    keys = [b"m,%s=%d" % (name, number) for name in (b"a", b"b", b"c") for number in range(100, 150)]
    check(index, keys, TagEquals("b", "120"))
    assert index.numbers(keys[::-1]).tolist() == index.numbers(keys).tolist()[::-1]


def test_trailing_backslash_parses_identically_in_bulk() -> None:
    keys = [b"m,a=%d,b=1" % number for number in range(50)] + [b"m,a=x\\,b=1"]
    index = SeriesIndex()
    check(index, keys, TagEquals("a", "x,b=1"))
    assert len(index.select(TagEquals("a", "x,b=1"))) == 1 and not len(index.select(TagEquals("a", "x\\")))


def test_a_series_without_tags_is_found_by_columns() -> None:
    index = SeriesIndex()
    assert index.numbers_of_columns("m m", {}).tolist() == [0]
    assert index.numbers([b"m\\ m"]).tolist() == [0] and index.keys[0] == b"m\\ m"


def test_repeated_series_in_columns_get_one_id() -> None:
    index = SeriesIndex()
    codes = np.arange(100, dtype=np.int32) % 50
    numbers = index.numbers_of_columns("m", {"a": TagColumn(codes, tuple(f"v{n}" for n in range(60)))})
    assert len(index) == 50 and numbers[:50].tolist() == numbers[50:].tolist()
    assert sorted(index.subset("m", numbers).tags["a"].distinct().to_pylist()) == sorted(f"v{n}" for n in range(50))


def test_unused_values_are_not_added() -> None:
    index = SeriesIndex()
    index.numbers_of_columns(
        "m", {"a": TagColumn(np.zeros(40, dtype=np.int32), StringDictionary.of(["used", "unused"]))}
    )
    assert list(index.subset("m", index.select(EVERY_SERIES)).tags["a"].values) == ["used"]


@pytest.mark.parametrize("bad", [b"m,a", b"m,a=", b"m,=b", b"m,a=\xff", b"m,", b"m,a=1,,b=2"])
@pytest.mark.parametrize("others", [0, 100])
def test_invalid_series_keys_are_rejected(bad: bytes, others: int) -> None:
    index = SeriesIndex()
    keys = [b"m,a=%d" % number for number in range(others)]
    with pytest.raises(CorruptData):
        index.numbers([*keys, bad])
    check(index, [*keys, b"m,a=new"], TagEquals("a", "7"))


@pytest.mark.parametrize("odd", [b"m,b=1,a=2", b"m,a=1,a=2", b"m,a=x=y", b"m,a=x y", b"k=v,a=1", b'm,a="x\ry"'])
@pytest.mark.parametrize("times", [1, 60])
def test_non_canonical_keys_are_returned_verbatim(odd: bytes, times: int) -> None:
    index = SeriesIndex()
    keys = [odd + b",n=%d" % number for number in range(times)]
    numbers = index.numbers([*keys, b"m,a=1"])
    assert [index.keys[number] for number in numbers.tolist()] == [*keys, b"m,a=1"]
    assert index.numbers(keys).tolist() == numbers.tolist()[:-1]
    assert index.subset("m", numbers).series_keys() == [*keys, b"m,a=1"]
    ordered = index.in_key_order(numbers).tolist()
    assert [index.keys[number] for number in ordered] == sorted([*keys, b"m,a=1"])


@pytest.mark.slow
def test_ids_and_order_are_stable_with_mixed_tag_sets() -> None:
    index = SeriesIndex()
    keys = [b"cpu,host=h%d,region=r%d" % (n * 7919 % 100_003, n % 7) for n in range(60_000)]
    keys += [b"cpu,host=h%d" % n for n in range(0, 60_000, 3)]
    keys += [b"cpu,az=%d,host=h%d,z=1" % (n % 5, n) for n in range(10_000)]
    numbers = index.numbers(keys)
    assert numbers.tolist() == index.numbers(keys).tolist()
    assert index.subset("cpu", numbers).series_keys() == keys
    assert index.in_key_order(numbers).tolist() == sorted(
        numbers.tolist(), key=dict(zip(numbers.tolist(), keys, strict=True)).__getitem__
    )
    wanted = [n for n, key in zip(numbers.tolist(), keys, strict=True) if b"host=h17," in key + b","]
    assert index.select(TagEquals("host", "h17")).tolist() == sorted(wanted)
    hosts = tuple(TagEquals("host", f"h{n}") for n in range(0, 300, 3))
    found = index.select(AllOf((AnyOf(hosts), TagEquals("region", ""), TagEquals("az", "", negated=True))))
    assert index.subset("cpu", found).series_keys() == [
        key
        for key in keys
        if key.startswith(b"cpu,az") and int(key.split(b"host=h")[1].split(b",")[0]) in range(0, 300, 3)
    ]


@pytest.mark.slow
def test_ids_and_order_are_stable_with_unique_tag_keys() -> None:
    index = SeriesIndex()
    keys = [b"cpu,k%d=v\\ %d" % (n * 7919 % 1_009, n) for n in range(1_000)] + [b"cpu,a=%d" % n for n in range(20)]
    numbers = index.numbers(keys)
    assert index.subset("cpu", numbers).series_keys() == keys
    ordered = index.in_key_order(numbers)
    assert index.subset("cpu", ordered).series_keys() == sorted(keys)
    some = index.subset("cpu", numbers[-25:])
    assert sorted(some.present("a").distinct()) == sorted(str(n) for n in range(20))
    assert sum(len(some.present(key).codes) for key in some.tags) == 25


@pytest.mark.slow
def test_readers_need_no_lock_while_series_are_added() -> None:
    index = SeriesIndex()
    done = threading.Event()
    failures: list[BaseException] = []

    def read() -> None:
        try:
            while not done.is_set():
                chosen = index.select(TagMatches("host", "7$"))
                subset = index.subset("m", index.in_key_order(chosen))
                keys = subset.series_keys()
                assert keys == sorted(keys)
                assert all(text.endswith("7") for text in subset.texts("host"))
                assert len(index.select(EVERY_SERIES)) <= len(index)
        except BaseException as error:
            failures.append(error)

    threads = [threading.Thread(target=read) for _ in range(2)]
    for thread in threads:
        thread.start()
    try:
        for start in range(0, 40_000, 500):
            extra = b",rack=%d" % (start % 3) if start % 1_000 else b""
            index.numbers([b"m,host=h%d" % number + extra for number in range(start, start + 500)])
    finally:
        done.set()
        for thread in threads:
            thread.join()
    assert not failures, failures[0]
    assert len(index) == 40_000


@pytest.mark.slow
@settings(deadline=None, max_examples=examples(100))
@given(st.lists(st.lists(st.integers(-3, 12) | st.integers(-(2**63), 2**63 - 1), max_size=80), max_size=6))
def test_hash_table_stores_first_of_colliding_hashes(batches: list[list[int]]) -> None:
    table = HashTable()
    placed: dict[int, int] = {}
    count = 0
    for batch in batches:
        clashing = set()
        for position, value in enumerate(batch):
            if value in placed:
                clashing.add(position)
            placed.setdefault(value, count + position)
        count += len(batch)
        if len(batch) == 1:
            assert table.add_one(batch[0]) == (not clashing)
        else:
            assert set(table.add(np.array(batch, dtype=np.int64)).tolist()) == clashing
        wanted = np.array([*placed, 99, -99], dtype=np.int64)
        expected = [*placed.values(), placed.get(99, -1), placed.get(-99, -1)]
        assert table.find(wanted).tolist() == expected
        assert [table.find_one(value) for value in wanted.tolist()] == expected


@settings(deadline=None, max_examples=examples(80))
@given(
    st.lists(st.lists(st.text(max_size=3), unique=True, max_size=60), max_size=5),
    hashes,
    st.sampled_from([0, 20, 5_000]),
    PATTERNS,
)
def test_dictionary_assigns_one_code_per_string(
    batches: list[list[str]], hash_of: Callable[[Any], int], few: int, pattern: str
) -> None:
    dictionary = ValueDictionary(hash_of, few)
    codes: dict[str, int] = {}
    for number, batch in enumerate(batches):
        if number % 2:
            added = [dictionary.add(text) for text in batch]
        else:
            added = dictionary.add_all(StringDictionary.of(batch).array).tolist()
        for text, code in zip(batch, added, strict=True):
            assert codes.setdefault(text, code) == code
    assert list(dictionary.texts()) == sorted(codes, key=codes.__getitem__)
    assert [dictionary.code(text) for text in codes] == list(codes.values())
    assert all(dictionary.text(code) == text for text, code in codes.items())
    matched = dictionary.matching(pattern).tolist()
    assert matched == [matches(TagMatches("t", pattern), Series("m", (("t", text),))) for text in dictionary.texts()]


def test_large_dictionary_finds_strings_without_python_objects() -> None:
    dictionary = ValueDictionary()
    texts = [f"host_{number}" for number in range(30_000)]
    assert dictionary.add_all(StringDictionary.of(texts).array).tolist() == list(range(30_000))
    assert dictionary.add_all(StringDictionary.of(texts[::-1]).array).tolist() == list(range(29_999, -1, -1))
    assert dictionary.code("host_29999") == 29_999 and dictionary.code("host_30000") == -1
    assert dictionary.add("host_30000") == 30_000 and dictionary.code("host_30000") == 30_000
    assert dictionary.matching("_30000$").sum() == 1 and len(dictionary.matching("9$")) == 30_001


@pytest.mark.slow
def test_size_bytes_matches_the_memory_of_many_series() -> None:
    root = Path(__file__).parents[3]
    command = [sys.executable, "-m", "tests.storage.index_memory", "300000", "--memory-only"]
    report = json.loads(subprocess.run(command, cwd=root, capture_output=True, check=True, timeout=280).stdout)
    print(report)
    assert report["stated_bytes_per_series"] < 350
    assert report["resident_bytes_per_series"] < 500


@pytest.mark.slow
@pytest.mark.parametrize("value", ["ü", "x y", "x\\y"])
@pytest.mark.parametrize("count", [50, 5000])
def test_keys_are_rebuilt_in_any_quantity(value, count):
    index, keys = SeriesIndex(), multiplied([{"a b": value}], count)
    numbers = index.numbers(keys)
    for size in (0, 1, 2, 100, 2000):
        chosen = np.random.default_rng(size).permutation(count)[:size]
        assert index.keys.take(numbers[chosen]) == [keys[position] for position in chosen]


@pytest.mark.parametrize("hash_of", [hash, lambda key: hash(key) % 20_000_000])
@pytest.mark.parametrize("known", [0, 100, 20_000])
def test_a_large_file_gets_the_ids_of_its_keys(hash_of: Callable[[Any], int], known: int) -> None:
    count, rng, index = 40_000, np.random.default_rng(known), SeriesIndex(hash_of)
    codes = rng.permutation(count).astype(np.int32)
    keys = [f"m,id=s{code},kind=k{code % 7}".encode() for code in codes.tolist()]
    chosen = rng.permutation(count)[:known]
    earlier = index.numbers([keys[at] for at in chosen], may_cache=False)
    tags = {
        "id": TagColumn(codes, [f"s{code}" for code in range(count)]),
        "kind": TagColumn(codes % 7, [f"k{code}" for code in range(7)]),
    }
    numbers = index.numbers_of_columns("m", tags)
    assert len(index) == count and index.keys.take(numbers) == keys
    assert (numbers[chosen] == earlier).all() and (index.find(keys) == numbers).all()
    assert index.select(TagEquals("id", f"s{codes[-1]}")).tolist() == [numbers[-1]]

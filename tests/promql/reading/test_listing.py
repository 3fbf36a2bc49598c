"""Lists from series inventories equal those from scanning each measurement, and do not visit every measurement."""

from __future__ import annotations

import random
import shutil
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
import pytest

from dsdbd.limits import SMALL_QUERY_VALUES
from dsdbd.model.columns import Batch
from dsdbd.model.digest import TimeRanges
from dsdbd.model.metric_storage import NAME_LABEL, STALE, nonfinite_field, stored_label, stored_name
from dsdbd.model.predicate import TagEquals, TagMatches
from dsdbd.model.samples import Samples, Target
from dsdbd.model.series import Series
from dsdbd.model.sized_cache import SizedCache
from dsdbd.promql.labels import Matcher
from dsdbd.promql.reading.inventory_search import possible_measurements
from dsdbd.promql.reading.listing import ListRequest, list_labels, merge_lists
from dsdbd.promql.reading.scan import SampleScan
from dsdbd.promql.reading.selection import NS_PER_MS, Selection
from dsdbd.query import show_finish, show_partial
from dsdbd.query.tables.series_rows import iterate_series
from dsdbd.storage import Shard, Store
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.cold.shared_parts import SharedParts
from dsdbd.storage.inventory import stored
from dsdbd.storage.nonblocking import WouldBlock, nonblocking
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from tests.helpers.examples import by_profile
from tests.query.query_engine import parse_one
from tests.storage.inventory.test_show import History, insert, key_of
from tests.storage.storage_model import eventually, make_batch, make_shard, open_store

WIDTH_MS = 100
WIDTH_NS = WIDTH_MS * NS_PER_MS
REMOTE = ("value", "value", "value", STALE, nonfinite_field("value"))
FIELDS = {
    **{f"r{number}": REMOTE for number in range(24)},
    stored_name("#odd, name"): REMOTE,
    "mixed": REMOTE,
    "m!": ("f",),
    "single": ("gauge",),
    "m": ("f", "g", "value"),
    "histogram": ("count", "sum", "0.5", "2", "+Inf"),
    "summary": ("count", "sum", "0.5"),
}
HOSTS = ("", "a", "b", "c", "x,y= z", "line\nbreak", "back\\", "é\\,")
MATCHERS = [
    *(Matcher(NAME_LABEL, "=~", text) for text in (".+", "r1.*|.*_value", "[^r].*", "mixed|single|histogram_0.5|m_f")),
    Matcher(NAME_LABEL, "=~", "|".join(["mixed", "single", "summary", *(f"r{number}" for number in range(20))])),
    Matcher(NAME_LABEL, "!=", "r2"),
    Matcher(NAME_LABEL, "!~", "r.*"),
    *(Matcher("host", "=", host) for host in HOSTS[::2]),
    *(Matcher("host", operator, text) for operator in ("=~", "!~") for text in ("line.b.*|a", "a|b", ".*")),
    Matcher("le", "=", "0.5"),
    Matcher("le", "!=", ""),
    Matcher("quantile", "=~", "0.*|"),
]
LABELS = (NAME_LABEL, NAME_LABEL, "host", "host", "le", "quantile", "#a b", "unknown")
STATEMENTS = [
    "SHOW FIELD KEYS",
    "SHOW SERIES CARDINALITY",
    "SHOW TAG VALUES WITH KEY = host WHERE time > 250ms AND time < 360ms",
    "SHOW SERIES EXACT CARDINALITY WHERE host != le",
    *(
        f"SHOW {text}".format(where)
        for where in ("", "WHERE host != 'a'", "WHERE host =~ /b/ OR _name = 'm'")
        for text in (
            "MEASUREMENTS {}",
            "MEASUREMENT EXACT CARDINALITY {}",
            "FIELD KEY CARDINALITY {}",
            "TAG KEYS {}",
            "TAG KEY CARDINALITY {}",
            "TAG VALUES FROM /^[mr]/ WITH KEY =~ /./ {} LIMIT 4",
            "TAG VALUES CARDINALITY WITH KEY = le {}",
            "SERIES {}",
            "SERIES FROM /^[mr]/ {} LIMIT 5 OFFSET 2",
            "SERIES EXACT CARDINALITY {} GROUP BY host",
        )
    ),
]


def samples(version: int, values: Sequence[tuple[str, dict[str, str], str, int]]) -> Batch:
    """Return a batch of (measurement, stored tags, field, time in milliseconds)."""
    targets = [Target(name, Series(name, tuple(sorted(tags.items()))).key(), key) for name, tags, key, _ in values]
    times = np.array([one[3] for one in values], np.int64) * NS_PER_MS
    return Batch(version, Samples.of(targets, np.arange(len(values), dtype=np.int32), times, np.ones(len(values))))


def spans(store: Store) -> list[ShardSpan]:
    return [ShardSpan(one, one.shard_id * WIDTH_NS, (one.shard_id + 1) * WIDTH_NS) for one in store.shards()]


def resident_readers(store: Store) -> list[ShardSet]:
    return ShardSet.group(spans(store), store.measurement_cache)


def plain_readers(store: Store) -> list[ShardSet]:
    """Return readers without caches and inventories."""
    return [ShardSet([span]) for span in spans(store)]


def cold_readers(store: Store) -> list[ColdShard]:
    pairs = zip(store.shards(), spans(store), strict=True)
    return [ColdShard(one, span.start_ns, span.end_ns, store.manifest_cache, SharedParts()) for one, span in pairs]


def shown(readers: Sequence[Any], text: str, cache: SizedCache | None = None) -> list[Any]:
    statement = parse_one(text)
    tables = iterate_series(show_finish(statement, [show_partial(statement, readers, 0, bool, cache).encode()]))
    return [(one.name, one.tags, [column.to_arrow().to_pylist() for column in one.data]) for one in tables]


def scanned(readers: Sequence[Any], selection: Selection, *, narrows: bool = False) -> list[Any]:
    scan = SampleScan(selection, 1 << 30, 0, bool)
    for reader in readers:
        scan.read(reader, possible_measurements(reader, selection, bool) if narrows else None)
    return sorted(labels for runs in scan.found.runs for labels in runs.labels)


def listed(readers: Sequence[Any], request: ListRequest, cache: SizedCache | None = None) -> list[Any]:
    """Return a list, trying first without blocking, as a node does."""
    with suppress(WouldBlock), nonblocking(SMALL_QUERY_VALUES):
        return merge_lists([list_labels(readers, request, bool, cache)])
    return merge_lists([list_labels(readers, request, bool, cache)])


def values_of(label: str, *matchers: Matcher, times_ms: tuple[int, int] = (0, 1_000)) -> ListRequest:
    return ListRequest("values", (Selection(matchers, *times_ms),), label)


class MetricHistory(History):
    """Applies random operations to a store with many kinds of metrics."""

    def new_batch(self, shard: Shard, *, as_samples: bool) -> Batch:
        choice, values = self.random.choice, []
        version = self.next_version() - choice([0, 0, 0, 3])  # A late write may already be deleted.
        times = [shard.shard_id * WIDTH_MS + self.random.randrange(WIDTH_MS) for _ in range(choice([1, 3]))]
        if self.random.random() < 0.15:
            name, fields = choice([("m", {"s": "text"}), ("m", {"i": 1}), ("text", {"s": "text"})])
            return make_batch(version, [(choice(HOSTS[:4]), at * NS_PER_MS, fields) for at in times], name)
        for name in self.random.choices([*FIELDS, *list(FIELDS)[-5:] * 2], k=choice([1, 5, 60 if as_samples else 9])):
            tags = {
                "host": stored_label(choice(HOSTS)),
                choice(["le", stored_name("#a b")]): choice(["0.5", *[""] * 9]),
            }
            if FIELDS[name] is REMOTE and (name != "mixed" or choice([True, False])):
                tags[NAME_LABEL] = name
            values += [(name, {k: v for k, v in tags.items() if v}, choice(FIELDS[name]), at) for at in times]
        batch = samples(version, values)
        return batch if as_samples else Batch(version, tuple(batch.points))

    def next_version(self) -> int:
        self.version += 2  # Late writes have odd versions.
        return self.version + 10

    def adopt(self) -> None:
        shard, directory = self.shard(), self.home / f"other-{self.version}"
        other = make_shard(directory / "shard", pytest.fail, **self.settings)
        insert(other, self.new_batch(shard, as_samples=True))
        other.flush()
        with other.files.pinned_files() as pinned:
            for file in pinned.files:
                shard.files.adopt(file.measurement, Path(shutil.copy(file.path, directory)), TimeRanges(0, WIDTH_NS))

    def delete(self) -> None:
        choice, low = self.random.choice, self.random.randrange(WIDTH_NS, 4 * WIDTH_NS)
        predicate = choice([None, TagEquals("host", choice(HOSTS[:4])), TagMatches("host", "[ab]", negated=True)])
        times, version = choice([(MIN_NS, MAX_NS), (MIN_NS, low), (low, low + WIDTH_NS // 2)]), self.next_version()
        names = self.random.sample(list(FIELDS), choice([3, 20]))
        tombstones = [Tombstone(name, predicate, *times, version) for name in names]
        self.store.delete_all([(shard.key, tombstones) for shard in self.store.shards()])

    def request(self) -> ListRequest:
        choice, low = self.random.choice, self.random.randrange(WIDTH_MS, 4 * WIDTH_MS)
        times = choice([(0, 1_000), (low, 1_000), (low, low + 50), (340 + low // 20, 345 + low // 20), (low, low - 9)])
        selections = [Selection(tuple(self.random.sample(MATCHERS, choice([0, 1, 1, 2]))), *times) for _ in range(2)]
        kind: Any = choice(["series", "names", "values", "values"])
        return ListRequest(kind, tuple(selections[: choice([1, 1, 1, 2])]), choice(LABELS))

    def check(self) -> None:
        repeated = values_of(NAME_LABEL, times_ms=(self.random.choice([0, 0, 350]), 1_000))
        cache, plain = self.store.manifest_cache, [ShardSet(one.spans) for one in resident_readers(self.store)]
        for request in (self.request(), self.random.choice([self.request(), repeated])):
            found = listed(resident_readers(self.store), request, cache)
            assert found == listed(plain, request), request
        for text in (STATEMENTS[0], self.random.choice(STATEMENTS)):
            assert shown(resident_readers(self.store), text, cache) == shown(plain, text), text
        self.check_samples(resident_readers(self.store))

    def check_samples(self, readers: Sequence[Any]) -> None:
        selection = self.request().selections[0]
        assert scanned(readers, selection, narrows=True) == scanned(readers, selection), selection

    def run(self, steps: int, *, deletes: bool) -> None:
        weights = {self.write: 20, self.flush: 4, self.adopt: 1, self.compact: 1, self.delete: 4 * deletes}
        weights |= {self.unload: 1, self.restart: 1}
        try:
            for operation in self.random.choices(list(weights), list(weights.values()), k=steps):
                operation()
                if self.random.random() < 0.6:
                    self.check()
        finally:
            self.store.close()


class ColdHistory(MetricHistory):
    def check(self) -> None:
        if self.random.random() < 0.7:
            self.store.flush()
        cold, plain = cold_readers(self.store), plain_readers(self.store)
        request = self.random.choice([self.request(), self.request(), values_of(NAME_LABEL)])
        expected = listed(plain, request)
        if request.kind != "series":
            limited = listed(cold, request._replace(limit=2), self.store.manifest_cache)
            assert limited[:3] == expected[:3] and len(limited) <= 9, request
        assert listed(cold, request, self.store.manifest_cache) == expected, request
        for text in self.random.sample(STATEMENTS, 3):
            assert shown(cold, text, self.store.manifest_cache) == shown(plain, text), text
        self.check_samples(cold[:1])


@pytest.mark.slow
@pytest.mark.parametrize("history", [MetricHistory, ColdHistory])
@pytest.mark.parametrize("seed", by_profile(quick=range(1, 3), full=range(6)))
def test_lists_equal_those_from_scans(tmp_path: Path, seed: int, history: type[MetricHistory]) -> None:
    history(tmp_path, seed).run(by_profile(quick=25, full=60), deletes=bool(seed % 2))


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    opened = open_store(tmp_path)
    yield opened
    opened.close()


def scrape(store: Store, time_ms: int, pods: Sequence[str], metrics: int = 100) -> None:
    values = [(f"r{n}", {NAME_LABEL: f"r{n}", "pod": pod}, "value", time_ms) for n in range(metrics) for pod in pods]
    store.submit(key_of(time_ms // WIDTH_MS), samples(time_ms, values)).result(20)


@pytest.mark.parametrize("flushes", [False, True])
def test_lists_do_not_visit_every_measurement(store: Store, flushes: bool) -> None:
    for time_ms, pods in ((110, "ab"), (120, "ab"), (130, "ac")):
        scrape(store, time_ms, pods)
        assert listed(resident_readers(store), values_of("pod", times_ms=(time_ms, 200))) == list(pods)
    state = store.shards()[0].state
    assert not state.made
    if flushes:
        store.flush()
    for times_ms, count in (((115, 125), 100), ((121, 129), 0)):
        request = values_of(NAME_LABEL, Matcher("pod", "=", "a"), times_ms=times_ms)
        assert len(listed(resident_readers(store), request)) == count
    assert len(state.made) <= 5


@pytest.mark.parametrize("deletes", [False, True])
def test_old_shards_that_add_nothing_are_not_decoded(store: Store, deletes: bool) -> None:
    for time_ms, metrics in ((110, 30), (210, 30), (310, 31), (410, 30)):
        scrape(store, time_ms, "ab", metrics)
    store.flush()
    if deletes:
        tombstones = [Tombstone(name, None, MIN_NS, MAX_NS, 500) for name in ("r3", "r30")]
        store.delete_all([(key_of(1), tombstones), (key_of(3), tombstones)])
    names = ListRequest("names", (Selection((), 0, 1_000),), "")
    for request, decoded in ((values_of(NAME_LABEL), 2 + deletes), (values_of("pod"), 1), (names, 1)):
        with mock.patch.object(stored, "_unpack", wraps=stored._unpack) as unpack:
            assert listed(cold_readers(store), request) == listed(plain_readers(store), request)
        assert unpack.call_count == decoded


@pytest.mark.parametrize("seed", range(by_profile(quick=3, full=60)))
def test_metric_names_of_similar_old_shards(store: Store, seed: int) -> None:
    """Most shards repeat the first one, and differ in a field, a ``__name__`` tag or a delete."""
    choose, names = random.Random(seed), ["r1", "m", "single", "histogram", "summary"]
    common = [(name, has_tag, key) for name in names for has_tag in (False, True) for key in set(FIELDS[name])]
    common = choose.sample(sorted(common), choose.choice([2, 6]))
    for number in (1, 2, 3):
        own = [
            *choose.sample(common, len(common) - choose.randrange(2)),
            *[choose.choice(common)] * choose.randrange(2),
        ]
        if choose.random() < 0.4:
            own.append((name := choose.choice(common)[0], choose.random() < 0.5, choose.choice(FIELDS[name])))
        values = [
            (name, {NAME_LABEL: name} if tag else {}, key, number * WIDTH_MS + at)
            for at, (name, tag, key) in enumerate(own)
        ]
        store.submit(key_of(number), samples(number, values)).result(20)
        store.flush()
        if choose.random() < 0.5:
            name, *_, time_ms = choose.choice(values)
            store.delete_all([(key_of(number), [Tombstone(name, None, MIN_NS, time_ms * NS_PER_MS, 9)])])
    assert listed(cold_readers(store), values_of(NAME_LABEL)) == listed(plain_readers(store), values_of(NAME_LABEL))


def test_repeated_lists_do_not_block(store: Store) -> None:
    def pods(readers: Sequence[Any], start_ms: int) -> list[Any]:
        with nonblocking(SMALL_QUERY_VALUES):
            request = values_of("pod", times_ms=(start_ms, 190))
            return merge_lists([list_labels(readers, request, bool, store.manifest_cache)])

    scrape(store, 110, "ab")
    listed(resident_readers(store), values_of("pod"))
    scrape(store, 120, "ab")
    assert pods(resident_readers(store), 115) == ["a", "b"]
    scrape(store, 130, "c")
    assert listed(resident_readers(store), values_of("pod")) == ["a", "b", "c"]
    store.flush()
    listed(cold_readers(store), values_of("pod"), store.manifest_cache)
    assert pods(cold_readers(store), 105) == ["a", "b", "c"]
    assert listed(cold_readers(store), values_of("pod", times_ms=(125, 190)), store.manifest_cache) == ["c"]
    store.delete_all(
        [(key_of(1), [Tombstone(f"r{n}", TagEquals("pod", "a"), MIN_NS, MAX_NS, 200) for n in range(100)])]
    )
    assert listed(cold_readers(store), values_of("pod"), store.manifest_cache) == ["b", "c"]


def test_show_with_many_loaded_measurements(store: Store) -> None:
    scrape(store, 110, "ab", metrics=70)
    scrape(store, 120, "c", metrics=3)
    texts = [
        "SHOW MEASUREMENTS WHERE pod = 'c'",
        "SHOW TAG KEYS WHERE time > 115ms",
        "SHOW TAG VALUES WITH KEY = pod WHERE pod != 'a'",
        "SHOW SERIES WHERE pod = 'c'",
    ]
    found = [shown(resident_readers(store), text) for text in texts]
    assert not store.shards()[0].state.catalog.entry("r1").has_index
    assert found == [shown([ShardSet(spans(store))], text) for text in texts]


@pytest.mark.slow
def test_unfiltered_show_does_not_index_each_metric(store: Store) -> None:
    scrape(store, 110, "abcdefghi", metrics=500)
    for text, columns in (
        ("SHOW TAG KEYS", [[NAME_LABEL, "pod"]]),
        ("SHOW FIELD KEYS", [["value"], ["float"]]),
        ("SHOW TAG VALUES WITH KEY = pod LIMIT 2", [["pod", "pod"], ["a", "b"]]),
    ):
        assert [table[2] for table in shown(resident_readers(store), text)] == [columns] * 500
    assert not store.shards()[0].state.catalog.entry("r1").has_index


@pytest.mark.slow
def test_stored_inventory_survives_restarts_and_deletes(tmp_path: Path) -> None:
    with closing(open_store(tmp_path)) as store:
        scrape(store, 110, [f"p{number}" for number in range(90)])
        store.flush()
        eventually(lambda: store.shards()[0].manifest.note("inventory.1", b"") is not None)
        note = store.shards()[0].manifest.note("inventory.1", b"")
        store.delete_all([(key_of(1), [Tombstone("r1", TagMatches("pod", "p"), MIN_NS, MAX_NS, 200)])])
    shard = make_shard(store.shards()[0].directory, pytest.fail)
    assert note and shard.manifest.note("inventory.1", b"") == note
    cold = [ColdShard(shard, 0, MAX_NS, SizedCache(), SharedParts())]
    assert len(listed(cold, values_of(NAME_LABEL))) == 99
    assert shard.state.catalog.series_count == 0


@pytest.mark.slow
def test_concurrent_readers_see_every_acknowledged_series(store: Store) -> None:
    def write_and_list(prefix: str) -> None:
        for number in range(20):
            batch = samples(1, [(f"r{n}", {"pod": f"{prefix}{number}"}, "value", 100 + number) for n in range(20)])
            store.submit(key_of(1), batch if prefix < "c" else Batch(1, tuple(batch.points))).result(20)
            if number % 7 == 0:
                store.flush()
            assert (
                len(listed(resident_readers(store), values_of("pod", Matcher("pod", "=~", f"{prefix}.*"))))
                == number + 1
            )

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(write_and_list, "abcd"))

"""SHOW results from resident and cold shards match a simple model, and need little work after writes and restarts."""

from __future__ import annotations

import random
import shutil
import threading
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import numpy as np
import pytest

from dsdbd.limits import SMALL_QUERY_VALUES
from dsdbd.model.columns import Batch
from dsdbd.model.digest import TimeRanges
from dsdbd.model.predicate import TagEquals
from dsdbd.model.samples import Samples, Target
from dsdbd.model.scan import TagColumn
from dsdbd.model.series import Series
from dsdbd.model.sized_cache import SizedCache
from dsdbd.query import show_finish, show_partial
from dsdbd.query.tables.series_rows import iterate_series
from dsdbd.storage import Shard, ShardKey, Store
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.cold import cold_shard
from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.cold.shared_parts import SharedParts
from dsdbd.storage.nonblocking import WouldBlock, nonblocking
from dsdbd.storage.reading import shard_set
from dsdbd.storage.reading.measurement_cache import MeasurementCache
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.settings import StoreSettings
from tests.helpers.examples import by_profile
from tests.query.query_engine import parse_one
from tests.storage.storage_model import make_batch, make_shard, open_store, scan, series_of

WIDTH = 100
"""The time range of a shard; shard n starts at ``n * WIDTH``."""
NAMES = ("m", "n", "o p")
HOSTS = ("", "a,1", *(f"h{number}" for number in range(12)))
TYPES = {"f": "float", "i": "integer", "g": "float"}
Result = dict[str, list[tuple[Any, ...]]]


class Cell(NamedTuple):
    name: str
    host: str
    time_ns: int
    field: str

    @property
    def series(self) -> Series:
        return series_of(self.host, self.name)


def key_of(shard_id: int) -> ShardKey:
    return ShardKey("db", "autogen", shard_id)


class Caches:
    """The caches of a node, which reads all shards either as resident shards or as cold shards."""

    def __init__(self, *, is_cold: bool = False, max_bytes: int = 1 << 20) -> None:
        self.is_cold, self.lists, self.resident = is_cold, SizedCache(max_bytes), MeasurementCache(StoreSettings())

    def readers(self, shards: Sequence[Shard]) -> list[Any]:
        times = {one: (one.shard_id * WIDTH, (one.shard_id + 1) * WIDTH) for one in shards}
        if self.is_cold:
            return [ColdShard(one, *times[one], self.lists, SharedParts()) for one in shards]
        return ShardSet.group([ShardSpan(one, *times[one]) for one in shards], self.resident)


def show(text: str, shards: Sequence[Shard], caches: Caches, nodes: int = 1) -> Result:
    """Run a statement with the shards split among ``nodes`` nodes, encoding all listings but the first."""
    statement, listings = parse_one(text), []
    for node in range(nodes):
        listing = show_partial(statement, caches.readers(shards[node::nodes]), 0, bool, caches.lists)
        listings.append(listing.encode() if node else listing)
    return {
        one.name: list(zip(*(column.to_arrow().to_pylist() for column in one.data), strict=True))
        for one in iterate_series(show_finish(statement, listings))
    }


def expected_results(cells: set[Cell], host: str, low: int, high: int) -> Iterator[tuple[str, Result]]:
    """Yield statements with the results that the model has for them."""

    def tables(rows: Iterator[tuple[Any, ...]], cut: slice = slice(None)) -> Result:
        found = defaultdict(list)
        for name, *row in sorted(set(rows)):
            found[name].append(tuple(row))
        return {name: rows[cut] for name, rows in found.items() if rows[cut]}

    conditions: dict[str, Callable[[Cell], bool]] = {
        "": lambda _: True,
        f"WHERE host = '{host}'": lambda cell: cell.host == host,
        "WHERE host !~ /[2-6]$/ AND (zone != 'z1' OR host =~ /^h/)": lambda cell: (
            not cell.host.endswith(tuple("23456")) and cell.host != "a,1"
        ),
        f"WHERE time >= {low} AND time <= {high}": lambda cell: low <= cell.time_ns <= high,
        f"WHERE time > {low} AND zone != 'z0'": lambda cell: cell.time_ns > low and not cell.host.endswith("0"),
    }
    for where, matches in conditions.items():
        series = {cell.series for cell in cells if matches(cell)}
        tags = {(one.measurement, *tag) for one in series for tag in one.tags}
        yield f"SHOW TAG KEYS {where}", tables(tag[:2] for tag in tags)
        yield f"SHOW TAG VALUES WITH KEY = zone {where}", tables(tag for tag in tags if tag[1] == "zone")
        yield f"SHOW TAG VALUES WITH KEY =~ /o/ {where} LIMIT 4 OFFSET 1", tables(iter(tags), slice(1, 5))
        yield f"SHOW TAG VALUES FROM m WITH KEY = host {where}", tables(t for t in tags if t[:2] == ("m", "host"))
        yield f"SHOW SERIES {where}", tables(("", one.key().decode()) for one in series)
    yield "SHOW MEASUREMENTS", tables(("measurements", cell.name) for cell in cells)
    with_host = (cell for cell in cells if cell.host == host != "")
    yield f"SHOW MEASUREMENTS WHERE host = '{host}'", tables(("measurements", cell.name) for cell in with_host)
    yield "SHOW FIELD KEYS", tables((cell.name, cell.field, TYPES[cell.field]) for cell in cells)
    counts = {name: len({cell.host for cell in cells if cell.name == name}) for name in NAMES}
    yield "SHOW SERIES EXACT CARDINALITY", tables(pair for pair in counts.items() if pair[1])


def batch_of(version: int, cells: Sequence[Cell], *, as_samples: bool) -> Batch:
    """Return the cells as samples, which must be floats, or as dense rows, which must have one measurement."""
    if not as_samples:
        return make_batch(version, [(cell.host, cell.time_ns, {cell.field: 1}) for cell in cells], cells[0].name)
    targets = [Target(cell.name, cell.series.key(), cell.field) for cell in cells]
    times = np.array([cell.time_ns for cell in cells], np.int64)
    return Batch(version, Samples.of(targets, np.arange(len(cells), dtype=np.int32), times, np.ones(len(cells))))


def insert(shard: Shard, batch: Batch) -> None:
    shard.insert(batch, 1, 0.0, fields=shard.check_types(batch))


class History:
    """Applies random operations to a store and to a set of cells."""

    def __init__(self, home: Path, seed: int) -> None:
        self.home, self.random = home, random.Random(seed)
        self.settings = {"shared_values": (100_000, 8, 0)[seed % 3], "merge_files": 3}
        self.store = open_store(home, **self.settings)
        self.cells: set[Cell] = set()
        self.version = 0
        self.caches = Caches(), Caches(is_cold=True)

    def next_version(self) -> int:
        self.version += 1
        return self.version

    def shard(self) -> Shard:
        shard_id = self.random.choice([1, 2, 3, 3, 3])
        self.store.make_replica(key_of(shard_id), 0, 1)
        shard = self.store.shard(shard_id)
        assert shard is not None
        return shard

    def new_batch(self, shard: Shard, *, as_samples: bool) -> Batch:
        choice, name = self.random.choice, self.random.choice(NAMES)
        cells = [
            Cell(
                choice(NAMES) if as_samples else name,
                choice(HOSTS),
                shard.shard_id * WIDTH + self.random.randrange(WIDTH),
                choice("fffffg" if as_samples else "fffffi"),
            )
            for _ in range(choice([1, 1, 2, 6]))
        ]
        self.cells.update(cells)
        return batch_of(self.next_version(), cells, as_samples=as_samples)

    def write(self) -> None:
        shard = self.shard()
        self.store.submit(shard.key, self.new_batch(shard, as_samples=self.random.random() < 0.5)).result(20)

    def write_new_field(self) -> None:
        """Add a field to a series that the shard already has."""
        if self.cells:
            cell = self.random.choice(sorted(self.cells))._replace(field=self.random.choice("gi"))
            batch = batch_of(self.next_version(), [cell], as_samples=cell.field == "g")
            self.store.submit(key_of(cell.time_ns // WIDTH), batch).result(20)
            self.cells.add(cell)

    def adopt(self) -> None:
        """Add the files of another replica, as a transfer or a restore does."""
        shard, directory = self.shard(), self.home / f"other-{self.version}"
        other = make_shard(directory / "shard", pytest.fail, **self.settings)
        insert(other, self.new_batch(shard, as_samples=self.random.random() < 0.5))
        other.flush()
        with other.files.pinned_files() as pinned:
            for file in pinned.files:
                shard.files.adopt(file.measurement, Path(shutil.copy(file.path, directory)), TimeRanges(0, WIDTH))

    def delete(self) -> None:
        name, host = self.random.choice(NAMES), self.random.choice([None, *HOSTS[:5]])
        low = self.random.randrange(WIDTH, 4 * WIDTH)
        low, high = self.random.choice([(MIN_NS, MAX_NS), (low, low + 60)])
        tombstone = Tombstone(name, None if host is None else TagEquals("host", host), low, high, self.next_version())
        self.store.delete_all([(shard.key, [tombstone]) for shard in self.store.shards()])
        self.cells -= {c for c in self.cells if c.name == name and host in (None, c.host) and low <= c.time_ns <= high}

    def drop_shard(self) -> None:
        shard_id = self.shard().shard_id
        self.store.retain(lambda key: key.shard_id != shard_id)
        self.cells = {cell for cell in self.cells if cell.time_ns // WIDTH != shard_id}

    def flush(self) -> None:
        self.shard().flush()

    def compact(self) -> None:
        shard = self.shard()
        shard.merge(full=True)
        shard.purge(self.version + 1)
        shard.expire_tombstones(self.version)

    def select(self) -> None:
        scan(self.shard(), self.random.choice(NAMES))

    def unload(self) -> None:
        self.store.index.move_to_new_catalog(self.random.choice([[self.shard()], self.store.shards()]))

    def restart(self) -> None:
        self.store.close(self.random.choice([0.0, 20.0]))
        self.store = open_store(self.home, **self.settings)

    def check(self) -> None:
        low = self.random.randrange(WIDTH, 4 * WIDTH)
        results = list(expected_results(self.cells, self.random.choice(HOSTS), low, low + self.random.randrange(200)))
        shards, nodes = self.store.shards(), self.random.choice([1, 1, 1, 2])
        for text, expected in self.random.sample(results, by_profile(quick=6, full=12)):
            assert show(text, shards, self.random.choice(self.caches), nodes) == expected, text
        # These are checked after every change, so they find a cached list that should have been invalidated.
        for text, expected in (results[4], results[-2], results[-1]):
            assert all(show(text, shards, caches) == expected for caches in self.caches), text


@pytest.mark.slow
@pytest.mark.parametrize("seed", by_profile(quick=range(1, 3), full=range(6)))
def test_results_equal_the_model(tmp_path: Path, seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    if seed % 4 > 1:
        monkeypatch.setattr(shard_set, "_MIN_INVENTORY_MEASUREMENTS", 1)
        monkeypatch.setattr(cold_shard, "_MAX_DIRECT_SERIES", 0)
    history = History(tmp_path, seed)
    weights = {
        history.write: 30,
        history.write_new_field: 5,
        history.flush: 6,
        history.adopt: 3,
        history.select: 3,
        history.compact: 2,
        history.delete: 4 * (seed % 2),
        history.unload: 2,
        history.restart: 1,
        history.drop_shard: 1,
    }
    try:
        for operation in history.random.choices(list(weights), list(weights.values()), k=80):
            operation()
            if history.random.random() < 0.7:
                history.check()
    finally:
        history.store.close()


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    opened = open_store(tmp_path)
    yield opened
    opened.close()


@pytest.mark.parametrize("as_samples", [True, False])
def test_only_new_series_and_fields_invalidate(tmp_path: Path, as_samples: bool) -> None:
    shard, caches = make_shard(tmp_path, pytest.fail), Caches()

    def write(name: str, host: str, field: str = "f") -> None:
        insert(shard, batch_of(1, [Cell(name, host, WIDTH, field)], as_samples=as_samples))

    def is_current(name: str) -> bool:
        """Return whether all lists of a measurement are available without reading the shard."""
        texts = [
            f"SHOW {what}".format(f"FROM {name}")
            for what in ("TAG VALUES {} WITH KEY = host", "SERIES {}", "FIELD KEYS {}", "TAG KEYS {} WHERE host = 'a'")
        ]
        try:
            with nonblocking(SMALL_QUERY_VALUES), mock.patch.object(ShardSet, "series", side_effect=WouldBlock):
                assert all(show(text, [shard], caches) for text in texts)
        except WouldBlock:
            assert all(show(text, [shard], caches) for text in texts)
            return False
        return True

    write("m", "a")
    write("n", "a")
    assert (is_current("m"), is_current("n")) == (False, False)
    for host, field in (("b", "f"), ("a", "g" if as_samples else "i")):
        write("m", "a")
        write("n", "a")
        assert (is_current("m"), is_current("n")) == (True, True)
        write("m", host, field)
        write("n", "a")
        assert (is_current("m"), is_current("n")) == (False, False)


@pytest.mark.parametrize("as_samples", [True, False])
def test_series_that_the_head_does_not_reveal_are_listed(tmp_path: Path, as_samples: bool) -> None:
    shard, caches = make_shard(tmp_path, pytest.fail), Caches()

    def write(version: int, host: str) -> None:
        insert(shard, batch_of(version, [Cell("m", host, WIDTH, "f")], as_samples=as_samples))

    def hosts() -> list[str]:
        return [host for _, host in show("SHOW TAG VALUES WITH KEY = host", [shard], caches)["m"]]

    write(1, "a")
    insert(shard, batch_of(1, [Cell("n", "a", WIDTH, "f")], as_samples=as_samples))
    assert hosts() == ["a"]
    write(2, "flushed")
    shard.flush()
    write(3, "a")
    assert hosts() == ["a", "flushed"]
    shard.delete(Tombstone("m", TagEquals("host", "a"), MIN_NS, MAX_NS, 4))
    assert hosts() == ["flushed"]
    write(5, "a")
    assert hosts() == ["a", "flushed"]


def reopened(directory: Path, hosts: Sequence[str], problems: list[str]) -> Shard:
    """Return a shard that was just opened, with the hosts in two overlapping segments."""
    shard = make_shard(directory, problems.append, shared_values=0)
    for some in (hosts[: len(hosts) * 2 // 3], hosts[len(hosts) // 3 :]):
        insert(shard, make_batch(1, [(host, WIDTH, {"f": 1.0}) for host in some]))
        shard.flush()
    return make_shard(directory, problems.append)


@pytest.mark.parametrize("count", [6, 4_097])
def test_tags_are_listed_without_the_index_after_a_restart(tmp_path: Path, count: int) -> None:
    hosts = sorted([r"c:\temp\ 1", *(f"h{number}" for number in range(count - 1))])
    shard, caches = reopened(tmp_path, hosts, []), Caches(is_cold=True)
    expected = {
        "SHOW TAG VALUES WITH KEY = host": {"m": [("host", host) for host in hosts]},
        "SHOW TAG VALUES WITH KEY = host WHERE zone = 'z1'": {"m": [("host", one) for one in hosts if one[-1] == "1"]},
        "SHOW TAG KEYS WHERE host =~ /h/": {"m": [("host",), ("zone",)]},
        "SHOW MEASUREMENTS WHERE host = 'h1'": {"measurements": [("m",)]},
    }
    for _ in range(2):
        assert {text: show(text, [shard], caches) for text in expected} == expected
    assert shard.state.catalog.series_count == 0
    assert not any(segment.pins for segment in shard.state.segments())
    assert show("SHOW SERIES CARDINALITY", [shard], caches) == {"": [(count,)]}
    assert {text: show(text, [shard], caches) for text in expected} == expected


def test_tag_value_of_only_the_last_series_is_listed() -> None:
    codes = np.zeros(200_000, np.int32)
    codes[-1] = 2
    assert TagColumn(codes, ("a", "unused", "b")).distinct().to_pylist() == ["a", "b"]
    assert TagColumn(codes // 2, ("a", "b")).distinct().to_pylist() == ["a", "b"]


def test_segment_with_a_corrupt_run_table_is_quarantined(tmp_path: Path) -> None:
    problems: list[str] = []
    shard = reopened(tmp_path, ["a", "b", "c"], problems)
    path = min(tmp_path.glob("m/*.parquet"))
    path.write_bytes(path.read_bytes().replace(b"t:host", b"t:hast"))
    assert show("SHOW TAG VALUES WITH KEY = host", [shard], Caches(is_cold=True)) == {
        "m": [("host", "b"), ("host", "c")]
    }
    assert len(problems) == 1 and shard.damages


def test_memory_is_bounded(tmp_path: Path) -> None:
    shard = make_shard(tmp_path, pytest.fail)
    insert(shard, batch_of(1, [Cell(f"m{number}", "a", WIDTH, "f") for number in range(200)], as_samples=True))
    small, large = Caches(max_bytes=50_000), Caches()
    for caches in (small, large):
        assert len(show("SHOW TAG VALUES WITH KEY = host", [shard], caches)) == 200
    assert small.lists.size_bytes() == 0 < large.lists.size_bytes()
    assert large.resident.inventories.size_bytes()
    large.resident.inventories.shrink()
    assert large.resident.inventories.size_bytes() == 0


@pytest.mark.slow
def test_concurrent_readers_see_every_acknowledged_series(store: Store) -> None:
    failures: list[BaseException] = []
    caches = Caches()

    def write_and_list(name: str, *, as_samples: bool) -> None:
        try:
            for number in range(40):
                cells = [Cell("m", f"{name}{number}", WIDTH, "f")]
                store.submit(key_of(1), batch_of(1, cells, as_samples=as_samples)).result(20)
                if number % 7 == 0:
                    store.flush()
                found = show("SHOW TAG VALUES WITH KEY = host", store.shards(), caches)["m"]
                assert sum(host.startswith(name) for _, host in found) == number + 1
        except BaseException as error:
            failures.append(error)

    threads = [
        threading.Thread(target=write_and_list, args=(name,), kwargs={"as_samples": name < "c"}) for name in "abcd"
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not failures


def history(directory: Path, count: int) -> list[Shard]:
    """Return flushed shards, each of which has a host of its own in all measurements."""
    store = open_store(directory)
    for number in range(1, count + 1):
        cells = [Cell(name, f"h{number}", number * WIDTH, "f") for name in NAMES]
        store.submit(key_of(number), batch_of(1, cells, as_samples=True)).result(20)
    store.close(flush_s=20)
    return store.shards()


@pytest.mark.parametrize("is_cold", [False, True])
def test_a_new_series_in_an_old_shard_reads_only_that_shard(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_cold: bool
) -> None:
    monkeypatch.setattr(cold_shard, "_MAX_DIRECT_SERIES", 0)
    shards, caches, text = history(tmp_path, 3), Caches(is_cold=is_cold), "SHOW SERIES FROM m"
    assert len(show(text, shards, caches)[""]) == 3
    insert(shards[1], batch_of(2, [Cell("m", "new", 2 * WIDTH, "f")], as_samples=True))
    shards[1].flush()
    module, name = (cold_shard, "stored_inventory") if is_cold else (shard_set, "live_series")
    with mock.patch.object(module, name, wraps=getattr(module, name)) as read:
        assert len(show(text, shards, caches)[""]) == 4
    assert [call.args[0] for call in read.call_args_list] == [shards[1] if is_cold else [shards[1].schema]]
    shards[0].delete(Tombstone("m", TagEquals("host", "h1"), MIN_NS, MAX_NS, 3))
    assert len(show(text, shards, caches)[""]) == 3


def test_a_list_of_field_keys_reads_no_values(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shard_set, "_MIN_SHARDS_TO_CACHE", 2)
    shards, caches = history(tmp_path, 2), Caches()
    assert show("SHOW FIELD KEYS FROM m", shards, caches) == {"m": [("f", "float")]}
    assert caches.resident.values.size_bytes() == 0

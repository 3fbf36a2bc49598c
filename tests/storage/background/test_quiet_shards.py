"""A large measurement's own files become complete when writes stop, but not after every scrape."""

from __future__ import annotations

import functools
import time
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import numpy as np
import pyarrow.parquet as pq
import pytest

from dsdbd.model.columns import Batch
from dsdbd.model.samples import SampledField, Samples
from dsdbd.storage import Store
from tests.inprocess.cluster import InProcessCluster
from tests.storage.storage_model import KEY, open_store

SETTINGS = {"shared_values": 20, "merge_files": 1_000}
FIRST_ROWS = 21


def simulated(test: Callable[..., None]) -> Callable[..., None]:
    """Run a test for up to an hour on the simulated clock."""

    @functools.wraps(test)
    def run(tmp_path: Path, **arguments: object) -> None:
        with InProcessCluster(tmp_path / "clock") as cluster:
            cluster.background(test, tmp_path, **arguments).result(3600)

    return run


class Scraper:
    """Writes measurements that are large after the first scrape, which gives each of them one file."""

    def __init__(self, home: Path, count: int = 5, tag: str = "__name__") -> None:
        self.home, self.names, self.tag, self.rows = home, [f"m{n}" for n in range(count)], tag, 0

    def scrape(self, store: Store) -> None:
        rows = 1 if self.rows else FIRST_ROWS
        keys = [f"{name},{self.tag}={name}".encode() for name in self.names]
        index = np.arange(len(keys), dtype=np.int32).repeat(rows)
        times = np.tile(np.arange(self.rows, self.rows + rows), len(keys))
        samples = Samples(keys, [SampledField(name, "value") for name in self.names], index, index, times, times)
        self.rows += rows
        store.submit(KEY, Batch(self.rows, samples)).result(20)

    def flush_twice(self, store: Store) -> None:
        for _ in range(2):
            self.scrape(store)
            store.flush()
        assert not self.is_complete()

    def files(self) -> list[Path]:
        return list(self.home.glob("data/*/*/*/m*/*.parquet"))

    def is_complete(self) -> bool:
        rows: Counter[str] = Counter()
        for path in self.files():
            rows[path.parent.name] += pq.read_metadata(path).num_rows
        return rows == dict.fromkeys(self.names, self.rows)


@pytest.mark.slow_except(wait_s=[205], count=[5])
@pytest.mark.parametrize(("count", "tag"), [(5, "__name__"), (33, "host")])
@pytest.mark.parametrize(("flush_age_s", "wait_s"), [(1, 10), (200, 205)])
@simulated
def test_files_are_complete_after_writes_stop(
    tmp_path: Path, count: int, tag: str, flush_age_s: int, wait_s: int
) -> None:
    scraper = Scraper(tmp_path, count, tag)
    with closing(open_store(tmp_path, flush_age_s=flush_age_s, **SETTINGS)) as store:
        scraper.flush_twice(store)
        scraper.scrape(store)
        time.sleep(wait_s)
        assert scraper.is_complete() and len(scraper.files()) == 2 * count


@simulated
def test_files_are_complete_after_a_shutdown(tmp_path: Path) -> None:
    scraper, store = Scraper(tmp_path), open_store(tmp_path, **SETTINGS)
    scraper.flush_twice(store)
    scraper.scrape(store)
    store.close(flush_s=20)
    assert scraper.is_complete() and len(scraper.files()) == 10


@pytest.mark.parametrize("resumes", [False, True])
@simulated
def test_a_restart_completes_the_files_unless_writes_resume(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, resumes: bool
) -> None:
    monkeypatch.setattr("dsdbd.storage.background.compactor._SHUTDOWN_SEPARATION_S", 0)
    scraper, store = Scraper(tmp_path), open_store(tmp_path, **SETTINGS)
    scraper.flush_twice(store)
    store.close(flush_s=20)
    assert not scraper.is_complete()
    with closing(open_store(tmp_path, **SETTINGS)) as store:
        time.sleep(5)
        for _ in range(4 * resumes):
            scraper.scrape(store)
            time.sleep(60)
        time.sleep(10)
        assert (scraper.is_complete(), len(scraper.files())) == ((False, 5) if resumes else (True, 10))


@pytest.mark.slow_except(separations=[2])
@pytest.mark.parametrize(("flush_age_s", "interval_s", "separations"), [(3600, 60, 0), (1, 15, 2), (10, 60, 3)])
@simulated
def test_scrapes_do_not_cause_a_file_for_each_metric(
    tmp_path: Path, flush_age_s: int, interval_s: int, separations: int
) -> None:
    scraper = Scraper(tmp_path)
    with closing(open_store(tmp_path, flush_age_s=flush_age_s, **SETTINGS)) as store:
        scraper.flush_twice(store)
        for _ in range(6):
            scraper.scrape(store)
            time.sleep(interval_s)
        assert len(scraper.files()) == 5 * (1 + separations)
        assert store.stats()["merged_bytes"] <= separations * 5 * 2 * 24

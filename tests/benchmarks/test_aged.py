"""The aged benchmark: its request bodies, its report and small runs with real daemons. No speed is tested."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from benchmarks.aged.__main__ import main
from benchmarks.aged.results import Table, Target
from benchmarks.aged.samples import ACTIVE_S, bulk, pod_series, values
from benchmarks.aged.servers import DSDB, VICTORIA
from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.model.histograms.messages import TimeSeries, WriteRequest
from tests.benchmarks.programs import run_main


def test_bodies_hold_every_sample_once_and_in_order() -> None:
    series, scrapes = pod_series(2, 3), range(5, 455)
    found: dict[bytes, list[tuple[int, float]]] = {one: [] for one in series}
    for body in bulk(series, scrapes, ACTIVE_S, 15):
        for one in map(TimeSeries.FromString, WriteRequest.FromString(decompress_snappy(body, 1 << 20)).timeseries):
            key = TimeSeries(labels=one.labels).SerializeToString()
            found[key] += [(sample.timestamp, sample.value) for sample in one.samples]
    times_ms = [(ACTIVE_S + 15 * scrape) * 1000 for scrape in scrapes]
    assert list(found.values()) == [list(zip(times_ms, sorted(row), strict=True)) for row in values(range(6), scrapes)]


def test_a_wrong_result_is_reported_and_misses_its_target() -> None:
    table = Table()
    table.column(DSDB, 1).time("count", lambda: 7, 7)
    table.column(DSDB, 10).time("count", lambda: 69, 70)
    assert table.text().endswith("- dsdb 10x, count: WRONG RESULT: 69 instead of 70")
    assert table.verdict(Target("count"))[1:] == ["failed", "succeeds", "MISSED"]


@pytest.mark.parametrize(
    ("target", "expected"),
    [
        (Target("row", "1x", at_most=1.5), ["3", "at most 1.5", "MISSED"]),
        (Target("row", "VictoriaMetrics", at_least=0.7), ["0.75", "at least 0.7", "met"]),
        (Target("row", at_most=0), ["6", "at most 0", "MISSED"]),
        (Target("absent"), ["", "succeeds", "not measured"]),
    ],
)
def test_targets_apply_to_the_larger_history(target: Target, expected: list[str]) -> None:
    table = Table()
    for system, age, value in ((DSDB, 1, 2), (DSDB, 10, 6), (VICTORIA, 1, 1), (VICTORIA, 10, 8)):
        table.column(system, age).cells["row"] = value
    assert table.verdict(target)[1:] == expected


@pytest.mark.slow
def test_a_small_run_uses_the_kept_histories_without_changing_them(tmp_path: Path) -> None:
    kept = tmp_path / "kept"
    options = ["--only", "churn,deletes", "--systems", "dsdb", "--size", "0.001", "--keep", kept, "--out", tmp_path]
    assert run_main(main, *options, "--build-only").returncode == 0
    before = {path: path.stat().st_mtime_ns for path in kept.rglob("*")}
    done = run_main(main, *options)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "not measured" not in done.stdout
    assert json.loads((tmp_path / "aged-churn.json").read_text())["results"].keys() == {"dsdb 1x", "dsdb 10x"}
    assert {path: path.stat().st_mtime_ns for path in kept.rglob("*")} == before

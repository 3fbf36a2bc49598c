"""Small benchmark runs against real servers: all phases succeed and results match. Speed is not tested."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from benchmarks import cardinality
from benchmarks.household import __main__ as household
from benchmarks.tsbs import __main__ as tsbs
from benchmarks.tsbs.queries import KINDS
from tests.benchmarks.programs import run_main
from tests.helpers.tools import needs

# All tests run on one worker, so that the shared benchmark runs only once.
pytestmark = [pytest.mark.slow]


def run(main: Callable[[], None], directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return run_main(main, "--out", directory, "--work", directory, "--quiet-s", "0.5", *arguments)


@pytest.fixture(scope="module")
def document(tmp_path_factory: pytest.TempPathFactory) -> Any:
    """Return the JSON report of a run against all installed systems."""
    directory = tmp_path_factory.mktemp("tsbs")
    done = run(
        tsbs.main,
        directory,
        *("--scale", "4", "--hours", "2", "--seed", "5", "--runs", "2", "--budget-s", "0.3", "--requests", "200"),
        *("--ingest", "--queries", "--restart", "--under-load", "--mixed", "--one-point"),
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert (directory / "tsbs.md").read_text() == done.stdout
    return json.loads((directory / "tsbs.json").read_text())


def test_every_phase_runs(document: Any) -> None:
    figures = document["figures"]["dsdb"]
    assert document["failures"] == []
    assert figures["ingest"]["rows"] == 4 * 720
    assert figures["ingest"]["server_cpu_us_per_row"] > 0
    assert figures["ingest"]["bytes_per_value"] > 0
    assert figures["mixed"]["rows"] == 4 * 9 * 360
    assert figures["one-point"]["requests"] == 200
    for kind in KINDS:
        assert {"hot", "cold", "loaded"} == figures["queries"][kind].keys()
    assert figures["restart"]["start_s"] > 0
    assert figures["memory"]["peak_rss_bytes"] >= figures["memory"]["rss_bytes"] > 0


@pytest.mark.debian
@pytest.mark.parametrize(
    "pair",
    [
        pytest.param("influxdb and dsdb", marks=needs("influxd")),
        pytest.param("influxdb and victoria-metrics", marks=[needs("influxd"), needs("victoria-metrics")]),
    ],
)
def test_all_fifteen_queries_have_equal_results(document: Any, pair: str) -> None:
    assert {kind: verdicts[pair] for kind, verdicts in document["answers"].items()} == dict.fromkeys(KINDS, "equal")


@pytest.mark.debian
@needs("influxd")
def test_cardinality_benchmark_has_equal_results(tmp_path: Path) -> None:
    done = run(cardinality.main, tmp_path, "--systems", "dsdb,influxdb", "--series", "2000")
    assert done.returncode == 0, done.stdout + done.stderr
    found = json.loads((tmp_path / "cardinality-2000.json").read_text())
    assert found["failures"] == []
    assert found["figures"].keys() == {"dsdb", "influxdb"}
    assert found["figures"]["dsdb"].keys() == found["figures"]["influxdb"].keys()


@pytest.mark.debian
@needs("influxd")
def test_household_benchmark_has_equal_results(tmp_path: Path) -> None:
    sizes = ("--items", "20", "--weeks", "3", "--measurements", "30", "--fields", "50", "--agent-rows", "900")
    done = run(household.main, tmp_path, *sizes, "--requests", "100", "--budget-s", "0.02")
    assert done.returncode == 0, done.stdout + done.stderr
    found = json.loads((tmp_path / "household.json").read_text())
    assert found["failures"] == []
    for figures in (found["figures"], found["cpu"]):
        assert len(figures) > 20
        assert all(one.keys() == {"dsdb", "influxdb"} for one in figures.values())


def test_slow_query_is_aborted_and_reported(tmp_path: Path) -> None:
    sizes = ("--items", "20", "--weeks", "1", "--limit-s", "0.0001", "--only", "questions")
    done = run(household.main, tmp_path, "--systems", "dsdb", *sizes)
    assert done.returncode == 1
    assert "dsdb: household, by time: latest value of all items, ms: timed out after 0.0001 s" in done.stdout


def test_inputs_store_every_line_of_a_slow_sender() -> None:
    options = ("--systems", "dsdb", "--rates", "2000", "--seconds", "0.5", "--names", "100")
    # This benchmark forks its senders, which is not safe in a test process with threads.
    command = [sys.executable, "-m", "benchmarks.inputs", *options]
    done = subprocess.run(command, cwd=Path(__file__).parents[2], capture_output=True, text=True, timeout=250)
    assert done.stdout.count("0 of 1,000 ") == 3, done.stdout + done.stderr


def test_unknown_system_is_rejected(tmp_path: Path) -> None:
    done = run(tsbs.main, tmp_path, "--systems", "dsdb,cassandra")
    assert done.returncode == 1
    assert "unknown system cassandra; choose from dsdb, influxdb, influxdb2, victoria-metrics" in done.stderr

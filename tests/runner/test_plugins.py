"""Tests of the project's pytest plugins, on small test suites of their own."""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.live.daemons import Cluster, wait_until
from tests.live.timing import STALLS_VARIABLE

pytestmark = pytest.mark.slow
REPOSITORY = Path(__file__).resolve().parents[2]


def write_suite(directory: Path, *plugins: str, **modules: str) -> None:
    options = " ".join(f"-p {plugin}" for plugin in plugins)
    (directory / "pytest.ini").write_text(f"[pytest]\nmarkers = slow\naddopts = -rA {options}\n")
    for name, text in modules.items():
        (directory / f"{name}.py").write_text(f"import pytest\n{text}\n")


def run(directory: Path, *arguments: str) -> str:
    environ = {"PYTHONPATH": str(REPOSITORY), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": "", "PATH": ""}
    command = [sys.executable, "-m", "pytest", *arguments]
    return subprocess.run(command, cwd=directory, env=os.environ | environ, stdout=subprocess.PIPE, text=True).stdout


def outcomes(output: str) -> dict[str, str]:
    return {name: word for word, name in re.findall(r"(?m)^(PASSED|FAILED|ERROR) (?:\S+::)?test_(\w+)", output)}


def test_every_test_runs_or_fails_in_exactly_one_tier(tmp_path: Path) -> None:
    write_suite(
        tmp_path,
        "tests.runner.tiers",
        test_fast="print('fast module')\ndef test_a(): pass",
        test_slow="print('slow module')\npytestmark = [\n    pytest.mark.slow,\n]\ndef test_b(): pass",
        test_mixed="def test_c(): pass\n@pytest.mark.slow\ndef test_d(): pass",
        test_indirect="pytestmark = getattr(pytest.mark, 'slow')\ndef test_e(): pass",
        test_replaced="pytestmark = pytest.mark.slow\npytestmark = []\ndef test_f(): pass",
    )
    fast, slow = run(tmp_path, "-s", "-m", "not slow"), run(tmp_path, "-s", "-m", "slow")
    assert outcomes(fast) == {"a": "PASSED", "c": "PASSED", "e": "ERROR"}
    assert outcomes(slow) == {"b": "PASSED", "d": "PASSED", "f": "ERROR"}
    assert re.findall(r"(fast|slow) module", fast + slow) == ["fast", "slow"]


def test_a_package_fixture_ends_with_its_directory(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    modules = {
        "a/conftest": "@pytest.fixture(scope='package')\ndef server(): print('<start>'); yield; print('<stop>')",
        "a/test_a": "def test_a(server): print('<a>')",
        "a/test_b": "def test_b(server): print('<b>')",
        "test_c": "def test_c(): print('<c>')",
    }
    write_suite(tmp_path, "tests.runner.workers", **modules)
    assert re.findall(r"<(\w+)>", run(tmp_path, "-s")) == ["start", "a", "b", "stop", "c"]


def test_only_one_worker_compiles_a_new_module(tmp_path: Path) -> None:
    conftest = """
import time
from _pytest.assertion import rewrite
def compile_slowly(path, config, original=rewrite._rewrite_test):
    if path.name == "test_a.py":
        with open("compiled", "a") as file: file.write("a")
        time.sleep(2)
    return original(path, config)
rewrite._rewrite_test = compile_slowly
"""
    write_suite(tmp_path, "xdist.plugin", "tests.runner.workers", conftest=conftest, test_a="def test_a(): pass")
    assert outcomes(run(tmp_path, "-n", "2")) == {"a": "PASSED"}
    assert (tmp_path / "compiled").read_text() == "a"


def test_the_cases_of_a_test_are_divided_between_the_tiers(tmp_path: Path) -> None:
    module = """
@pytest.mark.slow_except(size=[1, 2], kind=["x"])
@pytest.mark.parametrize("size", [1, 2, 3])
@pytest.mark.parametrize("kind", ["x", "y"])
def test_a(size, kind): pass
"""
    write_suite(tmp_path, "tests.runner.tiers", test_cases=module)
    fast, slow = (re.findall(r"PASSED \S+\[(.*)\]", run(tmp_path, "-m", tier)) for tier in ("not slow", "slow"))
    assert (fast, slow) == (["x-1", "x-2"], ["x-3", "y-1", "y-2", "y-3"])
    write_suite(tmp_path, "tests.runner.tiers", test_cases=module.replace("[1, 2],", "[1, 44],"))
    assert "slow_except of test_a: size is never 44" in run(tmp_path, "-m", "not slow")


@pytest.mark.parametrize("workers", ["0", "2"])
def test_fast_tests_above_the_cpu_budget_are_listed(tmp_path: Path, workers: str) -> None:
    """The tests repeat the plugin's own probe, so their scaled cost does not depend on the speed of the host."""
    conftest = """
from tests.runner import budget
budget._PROBE_INTERVAL_S = 0
budget.BUDGETS_S.update(dict.fromkeys(["test", "module", "tier"], 40 * budget._REFERENCE_PROBE_S))
@pytest.fixture
def work(): return lambda: [budget._probe_s() for _ in range(240)]
"""
    write_suite(
        tmp_path,
        "xdist.plugin",
        "tests.runner.budget",
        conftest=conftest,
        test_busy="def test_a(work): work()\ndef test_b(): pass",
        test_fixture="@pytest.fixture\ndef data(work): work()\ndef test_c(data): pass",
        test_waiting="import time\ndef test_d(): time.sleep(1)",
    )
    output = run(tmp_path, "-m", "not slow", "-n", workers)
    assert sorted(re.findall(r"exceeds the (\w+) budget of \S+ s *(.*)", output)) == [
        ("module", "test_busy.py"),
        ("module", "test_fixture.py"),
        ("test", "test_busy.py::test_a"),
        ("tier", ""),
    ]
    assert "= 4 passed in" in output


def test_only_listed_skips_are_allowed_in_ci(tmp_path: Path) -> None:
    write_suite(
        tmp_path,
        "tests.runner.skips",
        test_listed="def test_a(): pytest.skip('old kernel: 3.10')",
        test_mark="from tests.helpers.tools import needs\n@needs('psql')\ndef test_b(): pass",
        test_call="from tests.helpers.tools import require\ndef test_c(): require('psql')",
        test_module="pytest.importorskip('no_such_library')",
    )
    output = run(tmp_path)
    assert "= 4 skipped in" in output
    assert output.count("psql is missing: install the Debian package postgresql-client") == 2
    (tmp_path / "skips").write_text("# A comment.\n\nold kernel\n")
    output = run(tmp_path, "--expected-skips=skips", "--continue-on-collection-errors")
    assert outcomes(output) == {"b": "ERROR", "c": "FAILED", "module": "ERROR"}


def test_printed_command_repeats_the_random_examples(tmp_path: Path) -> None:
    module = """
from hypothesis import given, settings, strategies
@pytest.mark.parametrize("name", ["it's two words", "other"])
def test_a(name):
    drawn = []
    @settings(max_examples=9, deadline=None)
    @given(strategies.integers())
    def draw(number):
        drawn.append(number)
    draw()
    print("drawn", drawn)
    assert name == "other"
"""
    write_suite(tmp_path, "_hypothesis_pytestplugin", "tests.runner.seeds", test_random=module)
    first = run(tmp_path, "--stalls=7")
    assert "To repeat this test" in run(tmp_path, "--show-capture=no")
    (command,) = re.findall(r"To repeat this test -+\n(.*)", first)
    assert "--stalls=7" in command
    second = run(tmp_path, *shlex.split(command)[3:])
    assert "= 1 failed in" in second
    assert re.findall(r"drawn \[.*", second) == re.findall(r"drawn \[.*", first)[:1] != []


def test_quick_examples_do_not_depend_on_other_modules(tmp_path: Path) -> None:
    write_suite(
        tmp_path,
        "_hypothesis_pytestplugin",
        "tests.runner.seeds",
        conftest="import hypothesis\nhypothesis.settings.register_profile('quick', derandomize=True, deadline=None)",
        library=f"NUMBERS = {list(range(7000, 7500))}",
        test_other="import library",
        test_random="import hypothesis as h\n@h.given(h.strategies.integers())\ndef test_a(n): print('drawn', n)",
    )
    outputs = (run(tmp_path, "--hypothesis-profile=quick", tests) for tests in (".", "test_random.py"))
    together, alone = (re.findall("drawn .*", output) for output in outputs)
    assert together == alone != []


def test_stalls_block_the_event_loop(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    try:
        node = cluster.add(environ={STALLS_VARIABLE: "1"}).start()
        node.rows("CREATE DATABASE d")
        # The lag is sampled every 0.2 s, so the metric shows only the end of some stalls.
        wait_until(lambda: node.metric("dsdb_loop_lag_seconds") > 0.04, "a stall", 60, 0.2)
    finally:
        cluster.close()

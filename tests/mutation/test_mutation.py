"""The mutation tool reaches the right verdicts, and its lists match the source."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.mutation.known_bugs import KNOWN_BUGS, known_bug
from tests.mutation.mutants import PACKAGE, all_mutants
from tests.mutation.targets import TARGETS

SOURCE = """
def is_quorum(votes):
    return votes >= 2
def unused():
    return True
def finish(event):
    event.set()
def unchecked():
    return False
"""
TESTS = """
import threading, pytest
from product.rules import *
order = []
@pytest.fixture(scope="module")
def answer(): return is_quorum(2)
def test_first(answer): order.append(1)
def test_quorum(answer): assert answer
def test_broken(): assert not unused()
@pytest.mark.slow
def test_slow(): assert unused()
def test_finish():
    finish(event := threading.Event())
    event.wait()
def test_prepare(): order.append(2)
def test_dependent():
    unchecked()
    assert 2 in order
"""
DRIVER = """
import pathlib
from tests.mutation.mutants import mutants_of
from tests.mutation.trial import Trial
package = pathlib.Path("product").resolve()
mutants = list(mutants_of((package / "rules.py").read_text(), "rules.py", ""))
trial = Trial(package, mutants, lambda one: print(">", one.mutant.new, one.outcome, one.reason), 2, 30, 5)
trial.run([])
print(">", *trial.broken)
"""


@pytest.mark.parametrize("name", KNOWN_BUGS)
def test_known_bug_applies_to_the_source(name: str) -> None:
    assert known_bug(name).old == KNOWN_BUGS[name][1]


def test_every_target_exists_and_every_mutant_has_its_own_name() -> None:
    mutants = all_mutants()
    assert {one.subject for one in mutants} == set(TARGETS)
    assert len({one.name for one in mutants}) == len(mutants)
    assert all(one.old != one.new for one in mutants)


@pytest.mark.slow
def test_verdicts(tmp_path: Path) -> None:
    package = tmp_path / "product"
    package.mkdir()
    (package / "rules.py").write_text(SOURCE)
    (tmp_path / "test_it.py").write_text(TESTS)
    environ = {"PYTHONPATH": str(PACKAGE.parent), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    output = subprocess.check_output([sys.executable, "-c", DRIVER], cwd=tmp_path, env=environ, text=True)
    assert [line[2:] for line in output.splitlines() if line.startswith("> ")] == [
        "votes > 2 caught test_it.py::test_quorum",
        "3 caught test_it.py::test_quorum",
        "False survived no test reaches it",
        "pass timeout test_it.py::test_finish",
        "True survived passed 0 of the 1 tests that reach it",
        "test_it.py::test_broken",
    ]
    assert [path.read_text() for path in package.iterdir()] == [SOURCE]

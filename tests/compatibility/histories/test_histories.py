"""The comparison of histories reports what breaks a program, and nothing else."""

import math
import random
import time
from dataclasses import replace

import pytest

from tests.compatibility.accepted import ACCEPTED
from tests.compatibility.histories import themes
from tests.compatibility.histories.comparison import differences, is_match
from tests.compatibility.histories.run import THEMES, history_of, run
from tests.compatibility.histories.steps import Outcome, Step
from tests.live.released import RELEASES

READ = Step("influxql", "SELECT v FROM m")


def result(*rows, columns=("time", "v"), is_ordered=True, has_warning=False):
    table = {"columns": list(columns), "rows": [list(row) for row in rows], "is_ordered": is_ordered}
    return Outcome([table], has_warning=has_warning)


def differs(released, found, *, has_released_files=True, **step):
    return bool(differences(replace(READ, **step), released, found, has_released_files=has_released_files))


def test_only_results_are_compared():
    released = result((1, 0.3), (2, math.nan))
    assert not differs(released, result((1, 0.1 + 0.2), (2, math.nan), has_warning=True))
    assert not differs(released, result((1, "a", 0.3), (2, "b", math.nan), columns=("time", "host", "v")))
    assert not differs(result((1, 5), (2, 6), is_ordered=False), result((2, 6), (1, 5), is_ordered=False))
    assert not differs(Outcome({"a": 1}), Outcome({"a": 1, "b": 2}))


@pytest.mark.parametrize(
    "found",
    [
        Outcome(error="400"),
        Outcome([]),
        result((1, 1)),
        result((2, 2**60), (1, 1)),
        result((1, True), (2, 2**60)),
        result((1, None), (2, 2**60)),
        result((1, 1), (2, 2**60 + 1)),
        result((1, 1), (2, 2**60), columns=("time", "w")),
        result((1, 1, 1), (2, 2**60, 2**60), columns=("time", "w", "x")),
    ],
)
def test_another_result_is_a_difference(found):
    assert differs(result((1, 1), (2, 2**60)), found)


def test_rules_for_downsampled_data():
    exact, warned, other = result((1, 5)), result((1, 5), has_warning=True), result((2, 6))
    assert differs(exact, other, rule="estimate") and not differs(warned, other, rule="estimate")
    assert differs(warned, other, rule="stored") and not differs(warned, other, rule="stored", has_released_files=False)
    assert differs(warned, result((1, None)), rule="estimate")
    assert differs(warned, other, rule="estimate", readings={(1, 5)})
    assert not differs(warned, other, rule="estimate", readings={(1, 5), (2, 6)})


def test_an_entry_covers_only_its_steps_and_differences():
    entry = {"step": "FROM m$", "difference": r"rows\[\d+\]\.time"}
    time, value = differences(READ, result((1, 5)), result((2, 6)), has_released_files=True)
    assert is_match(entry, READ, time) and not is_match(entry, READ, value)
    assert not is_match(entry, Step("influxql", "SELECT v FROM n"), time)
    for one in ACCEPTED.get("history", ()):
        assert isinstance(one["seed"], int) and not is_match(one, READ, "fails: 500"), one


@pytest.mark.slow_except(seed=[1])
@pytest.mark.parametrize("seed", range(len(THEMES)))
def test_a_seed_determines_a_history_with_one_upgrade(seed, monkeypatch):
    now_s = time.time()
    monkeypatch.setattr(time, "time", lambda: now_s)  # The DOWNSAMPLE clause depends on the time.
    first, second = ([str(step) for step in history_of(seed, "0.3.0")] for _ in range(2))
    assert first == second and sum(step.startswith("upgrade") for step in first) == 1


@pytest.mark.slow
def test_short_history(tmp_path):
    release = list(RELEASES)[-1]
    report = run(list(themes.influxql(random.Random(1), release, rounds=1, reads=20)), release, tmp_path)
    assert not report.problems, "\n".join(report.problems)
    assert report.counts["compared"] > 50

"""Raft under simulated faults, a negative control without syncs, and the duration of elections."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.helpers.examples import by_profile

ROOT = Path(__file__).resolve().parents[2]

pytestmark = pytest.mark.slow


def simulate(*arguments: str) -> dict:
    command = [sys.executable, "-m", "tests.sim.run", "--json", *arguments]
    environment = {**os.environ, "PYTHONHASHSEED": "0"}
    run = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=280, check=False)
    assert run.stdout, run.stderr[-2000:]
    return json.loads(run.stdout)


@pytest.mark.parametrize("start", by_profile(quick=[0], full=range(0, 100, 20)))
def test_no_seed_loses_an_acknowledged_command(start):
    seeds = by_profile(quick=10, full=20)
    report = simulate("--seeds", str(seeds), "--start", str(start), "--seconds", "40")
    assert report["bad"] == {}
    assert report["exceptions"] == {}
    assert report["acked"] > 100 * seeds
    assert report["barriers"] > 25 * seeds
    assert report["elections"] > 3 * seeds
    assert report["snapshots"] > seeds


def test_no_seed_loses_a_command_while_members_change():
    seeds, faults = by_profile(quick=2, full=12), "member,member,crash,power"
    report = simulate("--seeds", str(seeds), "--start", "5000", "--seconds", "60", "--faults", faults)
    assert report["bad"] == {}
    assert report["joins"] > 1.25 * seeds


# The quick seeds detect the removal of these protections: dialing an unknown peer (2, 12), starting a learner with
# committed voters (29), withholding an uncommitted removal (33), denying the vote of an empty learner (52), and
# discarding the progress of an earlier learner (103).
@pytest.mark.parametrize(
    ("seeds", "compact"),
    [
        (by_profile(quick=(0, 1, 2, 3, 12, 29, 33, 52), full=range(100)), 5000),
        (range(100, by_profile(quick=104, full=130)), 20),
    ],
    ids=["log", "snapshots"],
)
def test_the_cluster_recovers_from_crashes_during_membership_changes(seeds, compact):
    report = simulate("--membership", "--compact", str(compact), "--only", *map(str, seeds))
    assert report["bad"] == {}
    assert report["exceptions"] == {}
    assert report["joins"] > 3 * len(seeds)
    assert report["elections"] > 4 * len(seeds)


def test_without_the_sync_the_simulation_finds_lost_commands():
    report = simulate("--seeds", by_profile(quick="6", full="10"), "--start", "7000", "--seconds", "40", "--no-barrier")
    assert len(report["bad"]) >= 3


def test_a_seed_is_repeatable():
    arguments = ("--seeds", by_profile(quick="1", full="2"), "--start", "42", "--seconds", "30")
    first, second = simulate(*arguments), simulate(*arguments)
    first.pop("cpu_s"), second.pop("cpu_s")
    assert first == second


def test_a_lost_leader_is_replaced_within_two_seconds():
    runs = by_profile(quick=10, full=40)
    command = [sys.executable, "-m", "tests.sim.elections", str(runs)]
    run = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120, check=True)
    report = json.loads(run.stdout)
    assert len(report["killed"]) == len(report["silent"]) == runs
    # Peers see the connections of a killed process close. After a power cut, they must wait for a timeout.
    assert max(report["killed"]) < 1.0
    assert sorted(report["silent"])[runs * 9 // 10 - 1] < 2.0
    assert max(report["silent"]) < 3.5

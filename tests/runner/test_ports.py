"""Test runs on one host do not take each other's ports."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from tests.live.daemons import free_port


def test_another_run_receives_other_ports():
    ours = {free_port() for _ in range(200)}
    program = "from tests.live.daemons import free_port; print(*(free_port() for _ in range(9000)))"
    theirs = subprocess.check_output([sys.executable, "-c", program], cwd=Path(__file__).parents[2])
    assert len(ours) == 200 and ours.isdisjoint(map(int, theirs.split()))

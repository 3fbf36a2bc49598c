"""A short campaign finds no problems in the product."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.fault.faults.schedule import ALONE, KINDS, MEMBERSHIP
from tests.fault.marks import IN_SANDBOX
from tests.fault.report import acknowledged, faults, problems, render
from tests.fault.short_run import run

pytestmark = [pytest.mark.slow, *IN_SANDBOX, pytest.mark.timeout(900)]


def test_no_fault_loses_data(tmp_path: Path) -> None:
    kinds = sorted(set(KINDS) - ALONE - MEMBERSHIP | {"power_cut_all"})
    options = ["--seed", "5", "--once", "--most", "15", "--least-points", "50000", "--points-s", "2000"]
    # Relaxed limits for a busy host.
    options += [
        "--minutes",
        "8",
        "--round-s",
        "480",
        "--settle-s",
        "120",
        "--unavailable-s",
        "60",
        "--moves-s",
        "300",
        "--quiet-s",
        "2",
        "--stale-s",
        "5",
        "--seen-s",
        "60",
        "--launch-s",
        "60",
        "--cleared-s",
        "60",
    ]
    report = run(tmp_path, *options, "--clock-round", "1", "--kinds", ",".join(kinds))
    page = render(report, tmp_path, 0.0)
    assert not problems(report), page
    assert faults(report) >= 12, page
    assert acknowledged(report) >= 50_000, page

"""Runs a short fault campaign from a test."""

from __future__ import annotations

from pathlib import Path

from tests.fault.machine import sandbox
from tests.fault.report import load_report

_TIMEOUT_S = 840.0


def run(work: Path, *arguments: str) -> dict[str, object]:
    sandbox.run("tests.fault.campaign", ["--work", str(work), *arguments], work, _TIMEOUT_S)
    return load_report(work)

"""Runs a history on three sides: a release, this version, and this version on a copy of the release's directories."""

from __future__ import annotations

import random
import shutil
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from tests.compatibility.accepted import accepted
from tests.compatibility.histories import themes
from tests.compatibility.histories.comparison import differences, is_match, shown
from tests.compatibility.histories.downsampled import downsampled
from tests.compatibility.histories.player import SETTINGS, Player
from tests.compatibility.histories.steps import is_at_least
from tests.live.daemons import Daemon, wait_until
from tests.live.released import released_environ
from tests.live.voter_metadata import has_newest_level

if TYPE_CHECKING:
    from pathlib import Path

    from tests.compatibility.histories.steps import Outcome, Step

THEMES = (
    (themes.influxql, "0.1.0"),
    (themes.household, "0.1.0"),
    (themes.sql, "0.2.0"),
    (themes.prometheus, "0.2.0"),
    (downsampled, "0.3.0"),
    (themes.files, "0.1.0"),
)
"""The generators that consecutive seeds select, each with the first release that has its features."""
_SHOWN_DIFFERENCES = 3


@dataclass
class Report:
    """``used`` has the entries of ``accepted.toml`` that explained a difference."""

    problems: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)
    used: list[dict] = field(default_factory=list)


def history_of(seed: int, release: str) -> list[Step]:
    """Return the steps of a seed, or none if the release lacks the features of its theme."""
    theme, since = THEMES[seed % len(THEMES)]
    return list(theme(random.Random(seed), release)) if is_at_least(release, since) else []


def run(steps: list[Step], release: str, root: Path, host: str = "127.0.0.1") -> Report:
    """Compare the outcomes of the steps that succeed on the release."""
    options = {"settings": SETTINGS, "installed": False, "monitored": False, "balanced": False}
    old = Daemon(root / "released", host, environ=released_environ(release), **options)
    released = _play(old, dict(enumerate(steps)), root / "copy")
    answered = {number: steps[number] for number, outcome in released.items() if not outcome.error}
    report = Report(counts=Counter(answered=len(answered), rejected=len(steps) - len(answered)))
    for number, step in enumerate(steps):
        if number not in answered and step.kind in ("write", "downsample", "restart", "upgrade", "parquet"):
            report.problems.append(f"step {number} fails on {release}: {step}\n  {released[number].error}")
    if len(answered) < len(steps) / 2:
        report.problems.append(f"{release} rejects most steps")
    if report.problems:
        return report

    # As in a real upgrade, the node keeps its paths and its address.
    shutil.move(old.root, root / "released-final")
    shutil.move(root / "copy", old.root)
    upgrade = [step.kind for step in steps].index("upgrade")
    later = {number: step for number, step in answered.items() if number > upgrade}
    with ThreadPoolExecutor() as pool:
        sides = {
            "new": pool.submit(_play, Daemon(root / "new", host, **options), answered),
            "upgraded": pool.submit(_play, replace(old, environ={}), later),
        }
    for side, outcomes in sides.items():
        for number, found in outcomes.result().items():
            step = steps[number]
            lines = differences(step, released[number], found, has_released_files=side == "upgraded")
            unexplained = _unexplained(report, release, step, lines)
            report.counts.update(compared=1, accepted=bool(lines) and not unexplained)
            if unexplained:
                responses = ((release, released[number]), (side, found))
                details = [f"{name}: {shown(one.error or one.value, 600)}" for name, one in responses]
                report.problems.append("\n  ".join([f"step {number}, {side}: {step}", *unexplained, *details]))
    return report


def _unexplained(report: Report, release: str, step: Step, lines: list[str]) -> list[str]:
    rest = []
    for line in lines:
        if entries := [one for one in accepted("history", release) if is_match(one, step, line)]:
            report.used += [one for one in entries if one not in report.used]
        else:
            rest.append(line)
    return rest[:_SHOWN_DIFFERENCES]


def _play(daemon: Daemon, steps: dict[int, Step], copy: Path | None = None) -> dict[int, Outcome]:
    try:
        has_run_before = bool(daemon.log)
        player = Player(daemon.start(), copy)
        if has_run_before:  # Until the upgrade is complete, the node stores data as the release did.
            wait_until(lambda: has_newest_level(daemon), "the upgrade is complete", 60)
        return {number: player(step) for number, step in steps.items()}
    finally:
        daemon.kill()

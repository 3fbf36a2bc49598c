"""DSDB and influxd both return the responses recorded in dialogues/, byte for byte.

If a step is marked ``differs``, the recorded response is DSDB's, and influxd must return a different response.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.live.daemons import Daemon
from tests.reference.servers.influxd import influxd, needs_influxd
from tests.rules.http.dialogue import DIRECTORY, ask, read_dialogue
from tests.rules.http.servers import dsdbd_settings

NAMES = sorted(path.stem for path in DIRECTORY.glob("*.txt"))


def check_ours(name: str, daemon: Daemon) -> None:
    wrong = []
    for step in read_dialogue(DIRECTORY / f"{name}.txt"):
        reply = ask(step, daemon.address)
        if list(reply.lines) != step.expected or reply.code != step.code:
            wrong.append((step.title, step.expected, step.code, reply))
    assert not wrong
    assert "Traceback" not in daemon.log


def check_influxd(name: str, address: str) -> None:
    wrong = []
    for step in read_dialogue(DIRECTORY / f"{name}.txt"):
        if "ours" in step.flags:
            continue
        reply = ask(step, address)
        if (list(reply.lines) == step.expected) is bool(step.differs):
            wrong.append((step.title, step.differs, step.expected, reply))
    assert not wrong


@pytest.mark.slow_except(name=["auth", "query"])
@pytest.mark.parametrize("name", NAMES)
def test_daemon_responds_as_recorded(name: str, cluster) -> None:
    check_ours(name, cluster.add(settings=dsdbd_settings(auth=name == "auth")).start())


@pytest.mark.debian
@pytest.mark.slow
@needs_influxd
@pytest.mark.parametrize("name", NAMES)
def test_influxd_responds_as_recorded(name: str, tmp_path: Path) -> None:
    with influxd(tmp_path, auth=name == "auth") as server:
        check_influxd(name, server.address)


def test_dialogues_cover_both_sides() -> None:
    steps = [step for path in DIRECTORY.glob("*.txt") for step in read_dialogue(path)]
    assert all(step.expected for step in steps)
    assert sum(not step.differs for step in steps) > 200

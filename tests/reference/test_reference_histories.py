"""Queries over many small measurements and many weeks match InfluxDB before and after each change."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.helpers.examples import by_profile
from tests.reference.histories.history import History, Write
from tests.reference.histories.replay import Replay, running_replay
from tests.reference.servers.influxd import needs_influxd
from tests.reference.statements.dataset import Body

if TYPE_CHECKING:
    from collections.abc import Iterator

SEED = 3
WEEKS = by_profile(quick=4, full=12)
STEPS = 6
WEEK_NS = 7 * 24 * 3600 * 10**9

pytestmark = [pytest.mark.slow, pytest.mark.debian, needs_influxd]


@pytest.fixture(scope="module")
def replay(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Replay]:
    with running_replay(tmp_path_factory.mktemp("histories")) as running:
        yield running


@pytest.mark.parametrize("is_typed", [False, True])
def test_random_history_matches_influxdb(replay: Replay, is_typed: bool) -> None:
    steps = list(History(SEED, is_typed=is_typed, items=24, weeks=WEEKS).steps(STEPS))
    assert sum(isinstance(step, Write) for step in steps) > 2
    report = list(replay.run(steps))
    assert not report, f"{len(report)} differ:\n" + "\n".join(report)


def test_condition_matches_values_of_its_type_in_mixed_field(replay: Replay) -> None:
    replay.begin()
    body = Body(
        "d", "", ("door value=1,ok=true 10", "door value=2,ok=false 20", f'door value=3,ok="yes" {2 * WEEK_NS}')
    )
    assert replay.pair.ours.try_write(body).status == replay.pair.theirs.try_write(body).status == 204
    ours, theirs = replay.pair.ask("SELECT value FROM door WHERE ok = true", epoch="ns")
    assert b'"values":[[10,1]]' in ours.body
    assert b'"series"' not in theirs.body


def test_the_type_of_deleted_values_is_forgotten(replay: Replay) -> None:
    replay.begin()
    for line in ("door value=1 10", f"door value=true {2 * WEEK_NS}"):
        assert replay.pair.ours.try_write(Body("d", "", (line,))).status == 204
        assert replay.pair.theirs.try_write(Body("d", "", (line,))).status == 204
    assert replay.pair.difference("SHOW FIELD KEYS") == ""
    assert replay.pair.difference("DELETE FROM door WHERE time < 1w") == ""
    ours, theirs = replay.pair.ask("SHOW FIELD KEYS")
    assert (b"float" in ours.body, b"float" in theirs.body) == (False, True)
    ours, theirs = replay.pair.ask("SELECT value FROM door")
    assert (b"true" in ours.body, b"true" in theirs.body) == (True, False)

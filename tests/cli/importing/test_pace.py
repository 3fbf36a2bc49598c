"""Rate limiting of imports, with a fake clock."""

from __future__ import annotations

import pytest

from dsdb_cli.importing.pace import RateLimiter
from dsdb_cli.importing.source import Points


class Clock:
    now_s = 100.0

    def monotonic(self) -> float:
        return self.now_s

    def sleep(self, seconds: float) -> None:
        self.now_s += seconds


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    monkeypatch.setattr("dsdb_cli.importing.pace.time", made := Clock())
    return made


def points(count: int) -> Points:
    body = b"".join(b"# c\nm v=%d %d\n" % (number, number) for number in range(count))
    return Points("d", "", body, count, "end", file="f", line=10)


def test_large_batch_is_split_and_paced(clock: Clock) -> None:
    pace = RateLimiter(4)
    sent = [(clock.now_s - 100, piece) for piece in pace.pieces(points(10))]
    assert [(at, piece.count, piece.position, piece.line) for at, piece in sent] == [
        (0, 4, "", 10),
        (1, 4, "", 19),
        (2, 2, "end", 27),
    ]
    assert b"".join(piece.body for _, piece in sent) == points(10).body
    assert [clock.now_s - 100 for _ in pace.pieces(points(1))] == [2.5]


def test_idle_time_does_not_allow_burst(clock: Clock) -> None:
    pace = RateLimiter(10)
    clock.sleep(60)
    assert [clock.now_s - 160 for _ in range(3) for _ in pace.pieces(points(10))] == [0, 1, 2]


def test_no_limit() -> None:
    batch = points(5)
    assert list(RateLimiter(0).pieces(batch)) == [batch]

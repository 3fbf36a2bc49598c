"""Requests are counted under the InfluxDB 1.x statistic names, and by sender."""

from __future__ import annotations

import pytest

from dsdbd.errors import Overloaded
from dsdbd.http.server.request_stats import RequestStats


def test_counters_and_profiles() -> None:
    counters = RequestStats()
    with counters.profile() as profile:
        for user, address in (("ann", "::1"), ("-", "10.0.0.1"), ("-", "10.0.0.1")):
            counters.count_sender("/query", user, address)
        counters.count_sender("/api/v2/write", "ann", "::1")
        counters.count_sender("/ping", "ann", "::1")
    counters.count_sender("/query", "ann", "::1")
    assert profile == {"ann:::1": {"writes": 1, "queries": 1}, "10.0.0.1": {"writes": 0, "queries": 2}}
    with counters.active("/write"):
        assert (counters.values["reqActive"], counters.values["writeReqActive"]) == (1, 1)
    counters.count("/write", 204, 0.5, received=10, sent=0)
    counters.count("/query", 401, 0.25, received=0, sent=20)
    counters.count("/nosuch", 503, 0.25, received=0, sent=20)
    assert {name: value for name, value in counters.values.items() if value} == {
        "req": 3,
        "reqDurationNs": 10**9,
        "writeReq": 1,
        "writeReqBytes": 10,
        "writeReqDurationNs": 5 * 10**8,
        "queryReq": 1,
        "queryReqDurationNs": 25 * 10**7,
        "queryRespBytes": 20,
        "clientError": 1,
        "authFail": 1,
        "serverError": 1,
    }


def test_profiles_and_senders_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.http.server.request_stats.MAX_REQUEST_PROFILES", 1)
    monkeypatch.setattr("dsdbd.http.server.request_stats.MAX_REQUEST_SENDERS", 1)
    counters = RequestStats()
    with counters.profile() as profile, pytest.raises(Overloaded), counters.profile():
        pass
    with counters.profile() as profile:
        for n in range(3):
            counters.count_sender("/query", "-", f"10.0.0.{n}")
    assert list(profile) == ["10.0.0.0"]

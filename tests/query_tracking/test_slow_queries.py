"""The slowest queries of the last hour, tested with explicit timestamps."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from dsdbd.limits import MAX_SHOWN_QUERY_CHARS, MAX_SLOW_QUERIES
from dsdbd.query_tracking.running_queries import RunningQueries

START_NS = 1_700_000_000 * 10**9


def run(queries: RunningQueries, text: str, now_s: float, duration_s: float) -> None:
    """Record a query that finishes at ``now_s``."""
    query = queries.begin(lambda: text, "d", now_s - duration_s, lambda _: None, user="ann", address="10.0.0.9")
    queries.end(query, now_s, START_NS + round(now_s * 1e9))


@given(
    st.lists(
        st.tuples(st.integers(0, 900), st.sampled_from([0.05, 0.09, 0.25, 1.0, 7.0]), st.integers(1, 60)), max_size=12
    )
)
def test_slowest_queries_of_last_hour_are_listed(groups: list[tuple[int, float, int]]) -> None:
    queries, now_s = RunningQueries(), 10_000.0
    ended: list[tuple[float, float]] = []
    for pause_s, duration_s, count in groups:
        now_s += pause_s
        for _ in range(count):
            run(queries, "q", now_s, duration_s)
            ended.append((now_s, duration_s))
        found = [round(query.duration_s, 3) for query in queries.slow.slowest(now_s)]
        # In the oldest, partly expired ten-minute bucket, only the slowest queries are retained.
        oldest = now_s - 3000
        sure = sorted((took for at, took in ended if at > oldest and took > 0.1), reverse=True)
        every = sorted((took for at, took in ended if at > now_s - 3600 and took > 0.1), reverse=True)
        assert found == sorted(found, reverse=True)
        assert len(sure[:MAX_SLOW_QUERIES]) <= len(found) <= len(every[:MAX_SLOW_QUERIES])
        assert all(low <= took <= high for low, took, high in zip(sure, found, every, strict=False))
    assert queries.slow.slowest(now_s + 3600.0) == ()


def test_slow_query_details_are_redacted_and_truncated() -> None:
    queries = RunningQueries()
    run(queries, "SET PASSWORD FOR ann = 'hidden'", 50.0, 2.5)
    run(queries, "x" * 9999, 50.0, 1.5)
    first, second = queries.slow.slowest(50.0)
    assert first.text == "SET PASSWORD FOR ann = [REDACTED]"
    assert (first.database, first.user, first.address, first.ended) == ("d", "ann", "10.0.0.9", "done")
    assert (first.started_ns, first.duration_s) == (START_NS + 47_500_000_000, 2.5)
    assert len(second.text) == MAX_SHOWN_QUERY_CHARS


def test_query_outcome_is_recorded() -> None:
    queries = RunningQueries()
    killed, late, left, gone = (queries.begin(lambda: "q", "", float(n), lambda _: None) for n in range(4))
    queries.kill(killed.qid)
    queries.time_out(late)
    queries.end(killed, 9.0, START_NS, is_broken_off=True)
    queries.end(late, 9.0, START_NS, is_broken_off=True)
    queries.end(left, 9.0, START_NS)
    queries.end(gone, 9.0, START_NS, is_broken_off=True)
    assert [query.ended for query in queries.slow.slowest(9.0)] == ["killed", "timed out", "done", "broken off"]


def test_fast_queries_are_not_formatted() -> None:
    queries = RunningQueries()
    made = []
    for duration_s in [0.0, 0.05, *[5.0] * MAX_SLOW_QUERIES, 0.5]:
        query = queries.begin(lambda: made.append(1) or "q", "", 0.0, lambda _: None)
        queries.end(query, duration_s, START_NS)
    assert len(made) == MAX_SLOW_QUERIES

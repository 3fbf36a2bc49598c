"""A backfill stores the results that the schedule would have left, on raw and on downsampled data."""

from __future__ import annotations

import itertools
import random

import pytest

from dsdbd.coordinator.continuous.schedule import due_run, parse_query, schedule_of, select_for_range
from dsdbd.influxql import to_text
from tests.helpers.examples import by_profile
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import wait_until
from tests.rules.downsampling import history
from tests.rules.downsampling.history import DAY, HOUR, RAW_FROM, START, result
from tests.rules.services.test_continuous_query_corrections import OFTEN, create, values

INCREASE = (
    "sum(x) {} FROM (SELECT non_negative_difference(last(v)) AS x FROM m GROUP BY time(30m), *) GROUP BY time(1h)"
)
SELECTS = (
    "count(*), abs(sum(v)), median(v) {} FROM m GROUP BY time(1h), *",
    "sum(x) {} FROM (SELECT non_negative_difference(v) AS x FROM m GROUP BY *) GROUP BY time(1h)",
    "sum(x) {} FROM (SELECT sum(v) AS x FROM m GROUP BY time(3h)) GROUP BY time(1h)",
    "sum(x) {} FROM (SELECT difference(sum(v)) AS x FROM m GROUP BY time(25m)) GROUP BY time(1h)",
    "difference(sum(v)) {} FROM m GROUP BY time(1h), *",
    "cumulative_sum(sum(v)) {} FROM m GROUP BY time(1h), *",
    "integral(v) {} FROM m GROUP BY time(1h), *",
    "sum(v) {} FROM m GROUP BY time(1h), * LIMIT 1",
    *(f"sum(v) {{}} FROM m GROUP BY time(1h), * fill({fill})" for fill in ("0", "previous", "linear")),
    INCREASE,
)


@pytest.mark.parametrize(("seed", "resample"), list(enumerate(["", "FOR 3h", "EVERY 2h", "EVERY 40m FOR 150m"])))
@pytest.mark.slow
def test_backfill_matches_the_schedule(cluster: InProcessCluster, seed: int, resample: str) -> None:
    rng, (node,), queries = random.Random(seed), cluster.grow(1), []
    history.create(node)
    chosen = by_profile(quick=SELECTS[seed % 2 :: 2], full=SELECTS)
    for number, select in enumerate(chosen):
        text = f"CREATE CONTINUOUS QUERY q{number} ON d {resample and 'RESAMPLE'} {resample} BEGIN SELECT {select} END"
        node.rows(text.format(f"INTO backfilled{number}"))
        queries.append(parse_query(text.format(f"INTO scheduled{number}")))
    schedule, last_ns = schedule_of(queries[0], 0), START * 10**9
    for second in range(START, START + DAY, 1200):
        if run := due_run(schedule, last_ns, second * 10**9):
            last_ns = run.last_run_ns
            selects = (select_for_range(one.source, run.start_ns, run.end_ns, last_ns) for one in queries)
            node.rows(";".join(map(to_text, selects)), db="d")
        if second < START + 18 * HOUR and (hosts := [host for host in "abc" if rng.random() < 0.3]):
            history.write(node, [f"m,h={h} v={second - START},{rng.choice('uw')}=1 {second + 7}" for h in hosts])
    for number, select in enumerate(chosen):
        edges = [START - DAY, *sorted(rng.sample(range(START, START + 18 * HOUR, HOUR), 2)), START + DAY]
        for low, high in rng.sample(list(itertools.pairwise(edges)), 3):
            node.rows(f"BACKFILL CONTINUOUS QUERY q{number} ON d FROM {low}s TO {high}s")
        found, expected = (
            node.rows(f"SELECT * FROM {name}{number} WHERE time >= {START}s", db="d")
            for name in ("backfilled", "scheduled")
        )
        assert expected, select
        assert sorted(found, key=str) == sorted(expected, key=str), select


def test_counter_increases_include_window_boundaries(cluster: InProcessCluster) -> None:
    (node,) = cluster.grow(1)
    history.create(node)
    history.write(node, [f"m v={10 * number} {START + number * 1800}" for number in range(16)])
    create(node, "q", f"SELECT {INCREASE.format('INTO o')}")
    node.rows("BACKFILL CONTINUOUS QUERY q ON d FROM 0")
    assert list(values(node, "SELECT sum FROM o").values()) == [10, *[20] * 7]


@pytest.mark.slow
def test_only_exact_results_are_computed_from_downsampled_data(cluster: InProcessCluster) -> None:
    node, _ = nodes = cluster.grow(2, settings=history.SETTINGS | OFTEN)
    history.create(node)
    history.write_regular(node)
    node.rows("CREATE RETENTION POLICY results ON d DURATION INF REPLICATION 1")
    cases = [("sum", "1mo", 0), ("median", "1d", RAW_FROM), ("max", "30m", RAW_FROM)]
    expected = {
        call: values(node, f"SELECT {call}(total) FROM m WHERE time >= {first}s GROUP BY time({interval}) fill(none)")
        for call, interval, first in cases
    }
    history.downsample(*nodes)
    for row in node.rows("SHOW DROPPED"):
        node.rows(f"DROP DROPPED {row[0]}")
    for call, interval, first in cases:
        create(node, call, f"SELECT {call}(total) INTO results.o FROM m GROUP BY time({interval})")
        response = result(node, f"BACKFILL CONTINUOUS QUERY {call} ON d FROM 0")
        assert ("were skipped" in str(response)) == bool(first), response
        assert values(node, f"SELECT {call} FROM results.o") == expected[call]

    (message,) = result(node, "ALTER RETENTION POLICY results ON d DOWNSAMPLE TO 1h AFTER 7d")["messages"]
    assert ': "sum" on "d";' in message["text"]
    # The current window of this query starts in the downsampled time range.
    select = f"SELECT sum(v) INTO o FROM m GROUP BY time({START}s)"
    assert "can fail" in str(result(node, f"CREATE CONTINUOUS QUERY q ON d RESAMPLE EVERY 1s BEGIN {select} END"))
    wait_until(lambda: values(node, "SELECT sum FROM o"), "the result is stored beside the summaries")

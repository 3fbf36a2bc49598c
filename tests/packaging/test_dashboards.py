"""Every panel and variable query in the Grafana dashboards returns data on a real node."""

from __future__ import annotations

import re
import socket
import time
from typing import TYPE_CHECKING, Any

import pytest

from dsdbd.config import load_config
from tests.docs.readme import REPOSITORY
from tests.live.daemons import Cluster, free_port, wait_until
from tests.live.pgsql.wire import Wire
from tests.packaging import grafana

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.live.daemons import Daemon

DASHBOARDS = sorted((REPOSITORY / "packaging" / "grafana").glob("*.json"))
NOW_S = int(time.time())
DAYS = 3
DATABASES = {"home-assistant": "home_assistant", "openhab": "openhab"}
COUNTERS = {"writeReq": "httpd", "queryReq": "httpd", "pointsTx": "udp", "statements": "pgsql"}
ZERO = {
    "Clock skew",
    "Event loop lag",
    "Failed requests",
    "Failed requests by node",
    "Hints by node",
    "Queued hints",
    "WAL queue: waiting",
    "Memory: cache",
    "Nodes down",
    "Points: dropped",
    "Points: failed",
    "Error responses: 401",
    "Error responses: 4xx",
    "Error responses: 5xx",
    "Inconsistent shards",
}
"""Panels that may show only zeros on two new, healthy nodes. In any other panel, that indicates a faulty query."""


def home_assistant(time_s: int, number: int) -> str:
    """Return lines as the Home Assistant integration writes them, with a few of its attributes."""
    return "\n".join(
        [
            f'°C,domain=sensor,entity_id=kitchen value={20 + number % 5}.5,friendly_name_str="Kitchen" {time_s}',
            f'%,domain=sensor,entity_id=kitchen_humidity value={50 + number % 9},device_class_str="humidity" {time_s}',
            f'kWh,domain=sensor,entity_id=solar value={1000 + number},state_class_str="total_increasing" {time_s}',
            f'binary_sensor.door,domain=binary_sensor,entity_id=door state="on",value={number % 2} {time_s}',
        ]
    )


def openhab(time_s: int, number: int) -> str:
    """Return lines as the openHAB persistence service writes them: floats, integers, switches and strings."""
    return "\n".join(
        [
            f"Kitchen_Temperature,item=Kitchen_Temperature value={20 + number % 5}.5 {time_s}",
            f"Water_Meter,item=Water_Meter value={1000 + number}i {time_s}",
            f"Hall_Light,item=Hall_Light value={str(number % 2 == 0).lower()} {time_s}",
            f'Heating_Mode,item=Heating_Mode value="auto" {time_s}',
        ]
    )


def settings(port: int) -> dict[str, list[str]]:
    """Return settings for a node that stores its statistics every second and has a UDP listener."""
    listener = {"enabled": "true", "bind-address": f'"127.0.0.1:{port}"', "database": '"traffic"'}
    return {"monitor": ['store-interval = "1s"'], "udp": [f"{name} = {value}" for name, value in listener.items()]}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    """One of two nodes that hold Home Assistant and openHAB data, and a few seconds of their statistics."""
    cluster = Cluster(tmp_path_factory.mktemp("dashboards"))
    ports = [free_port(), free_port()]
    first, second = [cluster.add(monitored=True, settings=settings(port), pgsql_port=free_port()) for port in ports]
    second.join = [first.start().meta_address]
    second.start()
    cluster.wait_servers(2)
    first.query("CREATE DATABASE traffic")
    for database, lines in (("home_assistant", home_assistant), ("openhab", openhab)):
        first.query(f"CREATE DATABASE {database}")
        times = range(NOW_S - DAYS * 86_400, NOW_S, 1800)
        body = "\n".join(lines(time_s, number) for number, time_s in enumerate(times))
        assert first.write(body, db=database, precision="s").status == 204

    def has_statistics() -> bool:
        for daemon in (first, second):  # generate traffic for the counters
            daemon.write("m v=1", db="traffic")
            daemon.query("SELECT v FROM m", db="traffic")
            with Wire(daemon) as wire:
                wire.begin(database="traffic")
                wire.ask("SHOW TIME ZONE")
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
            for port in ports:
                sender.sendto(b"m v=1", ("127.0.0.1", port))
        growth = [
            grown
            for counter, service in COUNTERS.items()
            for _, grown in first.rows(f'SELECT spread({counter}) FROM "_internal"..{service} GROUP BY nodeID')
        ]
        rates = [
            rate
            for ranking in ("topWriters", "topMeasurements")
            for _, rate in first.rows(f'SELECT max(pointsPerSecond) FROM "_internal"..{ranking} GROUP BY nodeID')
        ]
        return len(growth) == 2 * len(COUNTERS) and len(rates) == 4 and min(growth + rates) > 0

    wait_until(lambda: ["_internal"] in first.rows("SHOW DATABASES"), "a node has stored its statistics", 60, 0.3)
    wait_until(has_statistics, "the stored statistics of both nodes show the traffic", 60, 0.3)
    yield first
    cluster.close()


def load_recent(path: Path) -> dict[str, Any]:
    """Load a dashboard. One that shows statistics gets a range of ten minutes, because the tests group by second."""
    dashboard = grafana.load(path)
    if path.stem not in DATABASES:
        dashboard["time"]["from"] = "now-600s"
    return dashboard


def series_of(node: Daemon, query: str, database: str) -> list[dict[str, Any]]:
    (result,) = node.query(query, db=database, epoch="ms")["results"]
    assert "error" not in result, f"{result['error']}: {query}"
    found: list[dict[str, Any]] = result.get("series", [])
    return found


@pytest.mark.slow
@pytest.mark.parametrize("path", DASHBOARDS, ids=lambda path: path.stem)
def test_every_query_returns_data(node: Daemon, path: Path) -> None:
    dashboard = load_recent(path)
    interval = "1m" if path.stem in DATABASES else "1s"
    database = DATABASES.get(path.stem, "")  # the data source's database; other databases are specified in the queries
    values = grafana.variables(dashboard, lambda query: series_of(node, query, database))
    assert all(values.values()), values
    empty = []
    for title, query, alias in grafana.queries(dashboard, values, int(time.time() * 1000), interval):
        found = series_of(node, query, database)
        shown = {value for series in found for row in series["values"] for value in row[1:]} - {None}
        name = title if not alias or "$" in alias else f"{title}: {alias}"
        if not shown or (shown == {0} and name not in ZERO):
            empty.append((name, query))
        for tag in re.findall(r"\$tag_(\w+)", alias):
            assert all(series["tags"][tag] for series in found), (title, tag)
    assert empty == []


@pytest.mark.slow
@pytest.mark.parametrize("name", ["cluster", "node"])
def test_panels_show_no_value_for_period_without_metrics(node: Daemon, name: str) -> None:
    """A range that ends in the future looks like an outage that has lasted since the last stored metrics."""
    dashboard = load_recent(REPOSITORY / "packaging" / "grafana" / f"{name}.json")
    values = grafana.variables(dashboard, lambda query: series_of(node, query, ""))
    for panel in dashboard["panels"]:
        end_ms = int(time.time() * 1000) + 60_000
        for title, query, _ in grafana.queries(dashboard | {"panels": [panel]}, values, end_ms, "1s"):
            found = series_of(node, query, "")
            if panel["type"] == "stat":
                assert found == [], title
                (mapping,) = panel["fieldConfig"]["defaults"]["mappings"]
                assert mapping["options"]["result"]["color"] != "green"
            else:
                assert found and all(set(series["values"][-1][1:]) == {None} for series in found), title
                assert "lastNotNull" not in panel["options"]["legend"]["calcs"]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["cluster", "node"])
def test_idle_intervals_have_no_latency(node: Daemon, name: str) -> None:
    idle = 'SELECT spread("writeReq"), count("writeReq") FROM "_internal".."httpd" WHERE time > now() - 4s GROUP BY *'
    wait_until(lambda: all(row[1] == 0 and row[2] > 2 for row in node.rows(idle)), "writes have paused", 60, 0.3)
    dashboard = load_recent(REPOSITORY / "packaging" / "grafana" / f"{name}.json")
    dashboard["panels"] = [one for one in dashboard["panels"] if one["fieldConfig"]["defaults"]["unit"] == "ns"]
    values = grafana.variables(dashboard, lambda query: series_of(node, query, ""))
    for title, query, _ in grafana.queries(dashboard, values, int(time.time() * 1000), "1s"):
        shown = {row[1] for series in series_of(node, query, "") for row in series["values"]} - {None}
        assert shown and 0 not in shown, title


@pytest.mark.parametrize("name", ["cluster", "node"])
def test_current_values_cover_three_store_intervals(name: str) -> None:
    """A rate needs two samples, and the newest sample may not be stored yet."""
    interval_s = load_config(None, {"HOME": "/"}).monitor.store_interval_s
    for panel in grafana.load(REPOSITORY / "packaging" / "grafana" / f"{name}.json")["panels"]:
        if panel["type"] == "stat":
            assert int(panel["timeFrom"].removesuffix("s")) >= 3 * interval_s, panel["title"]
        else:
            assert int(panel["interval"].removesuffix("s")) >= interval_s, panel["title"]


@pytest.mark.parametrize("path", DASHBOARDS, ids=lambda path: path.stem)
def test_panels_are_complete_and_do_not_overlap(path: Any) -> None:
    dashboard = grafana.load(path)
    panels = dashboard["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    taken = set()
    for panel in panels:
        place = panel["gridPos"]
        cells = {(place["x"] + x, place["y"] + y) for x in range(place["w"]) for y in range(place["h"])}
        assert not cells & taken, f"{panel['title']} covers another panel"
        assert place["x"] + place["w"] <= 24
        taken |= cells
        assert panel["description"], panel["title"]
        assert panel["fieldConfig"]["defaults"]["unit"], panel["title"]
        if panel["fieldConfig"]["defaults"].get("custom", {}).get("drawStyle") == "bars":
            assert panel["fieldConfig"]["defaults"]["min"] == 0, "the heights of bars must be proportional"
        for part in (panel, *panel["targets"]):
            assert part["datasource"] == {"type": "influxdb", "uid": "${datasource}"}

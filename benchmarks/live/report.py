"""The results of the live benchmark as Markdown tables."""

from __future__ import annotations

from benchmarks.live.deployments import LAYOUTS
from benchmarks.live.run import KIND_PREFIX, Metrics
from benchmarks.tsbs.report import markdown, number

_ROW_ORDER = (
    "influxdb",
    "influxdb2",
    "victoria-metrics",
    "dsdb-1",
    "dsdb-auth",
    "dsdb-p2",
    "dsdb-2",
    "dsdb-3",
    "dsdb-5",
)
_LATENCIES = {
    "panel_p50_ms": "panel p50, ms",
    "panel_p99_ms": "panel p99, ms",
    "write_p50_ms": "write p50, ms",
    "write_p99_ms": "write p99, ms",
}
_TABLES = {
    "dashboards and agents": {
        "live_panels_per_s": "panels/s",
        "live_panel_cpu_ms": "CPU per panel, ms",
        "live_cores": "server cores",
        "live_client_cores": "client cores",
        **{f"live_{key}": title for key, title in _LATENCIES.items()},
    },
    "with a long report": {
        "report_panels_per_s": "panels/s",
        **{f"report_{key}": title for key, title in _LATENCIES.items()},
        "report_s": "report, s",
    },
    "queries or writes alone": {"query_cpu_ms": "CPU per small query, ms", "row_cpu_us": "CPU per agent row, µs"},
}
_RATIOS = (
    ("panels/s, one node / InfluxDB", "live_panels_per_s", "dsdb-1", "influxdb"),
    ("panels/s, one node / InfluxDB 2.x", "live_panels_per_s", "dsdb-1", "influxdb2"),
    ("panels/s, two processes / InfluxDB", "live_panels_per_s", "dsdb-p2", "influxdb"),
    ("panels/s, two processes / VictoriaMetrics", "live_panels_per_s", "dsdb-p2", "victoria-metrics"),
    ("panels/s, three nodes / InfluxDB", "live_panels_per_s", "dsdb-3", "influxdb"),
    ("panels/s, one node / VictoriaMetrics", "live_panels_per_s", "dsdb-1", "victoria-metrics"),
    ("panel p99 with a report, one node / InfluxDB", "report_panel_p99_ms", "dsdb-1", "influxdb"),
    ("panel p99 with a report, three nodes / InfluxDB", "report_panel_p99_ms", "dsdb-3", "influxdb"),
    ("write p99 with a report, one node / InfluxDB", "report_write_p99_ms", "dsdb-1", "influxdb"),
    ("write p99 with a report, three nodes / InfluxDB", "report_write_p99_ms", "dsdb-3", "influxdb"),
    ("panels/s, with / without authentication and limits", "live_panels_per_s", "dsdb-auth", "dsdb-1"),
    ("CPU per agent row, three nodes / one node", "row_cpu_us", "dsdb-3", "dsdb-1"),
    ("CPU per small query, five nodes / two nodes", "query_cpu_ms", "dsdb-5", "dsdb-2"),
)


def tables(metrics: dict[str, Metrics]) -> str:
    """Return the tables for the deployments and phases that were measured."""
    names = [name for name in _ROW_ORDER if name in metrics]
    if not names:
        return ""
    measured = metrics[names[0]]
    found = []
    for title, columns in _TABLES.items():
        if keys := [key for key in columns if key in measured]:
            rows = [[LAYOUTS[name].title, *(number(metrics[name][key]) for key in keys)] for name in names]
            found.append([[title, *(columns[key] for key in keys)], *rows])
    if kinds := [key for key in measured if key.startswith(KIND_PREFIX)]:
        rows = [[key.removeprefix(KIND_PREFIX), *(number(metrics[name][key]) for name in names)] for key in kinds]
        found.append([["CPU per query, ms", *names], *rows])
    ratios = [
        [title, number(metrics[dividend][key] / metrics[divisor][key])]
        for title, key, dividend, divisor in _RATIOS
        if dividend in metrics and metrics.get(divisor, {}).get(key)
    ]
    if ratios:
        found.append([["ratio", "value"], *ratios])
    return "\n".join(markdown(rows) for rows in found)


def verdicts(compared: dict[str, int], failures: list[str]) -> str:
    """Return a list of the comparisons with InfluxDB and of the failures."""
    lines = [
        f"- {name}: {count} results equal InfluxDB's."
        if count
        else f"- {name}: NOT COMPARED; add influxdb to --systems."
        for name, count in compared.items()
    ]
    return "".join(f"{line}\n" for line in [*lines, *(f"- FAILED: {failure}" for failure in failures)])

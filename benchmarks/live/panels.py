"""The queries of the live benchmark: a Grafana dashboard for hosts, in InfluxQL and in MetricsQL."""

from __future__ import annotations

from dataclasses import dataclass
from urllib.parse import urlencode

from benchmarks.live.agents import DAY_MS

_MINUTE_MS = 60_000
_HOUR_MS = 3_600_000


@dataclass(frozen=True)
class Panel:
    """One kind of query. ``$host``, ``$timeFilter`` and ``$interval`` are replaced as Grafana replaces them.

    Attributes:
        weight: How often the panel occurs in the dashboard.
        interval_s: The width of a time bucket; 0 if the query returns only current values.
        hosts: How many hosts ``$host`` selects.
        label: For a variable query, the label whose values VictoriaMetrics lists for the series ``metricsql``.

    """

    name: str
    weight: int
    range_ms: int
    interval_s: int
    influxql: str
    metricsql: str
    hosts: int = 1
    label: str = ""

    def influxql_target(self, database: str, hosts: list[str], now_ms: int) -> str:
        """Return the path and the parameters of the request to DSDB or InfluxDB."""
        time_filter = f"time >= {now_ms - self.range_ms}ms and time <= {now_ms}ms"
        text = self._expand(self.influxql, hosts).replace("$timeFilter", time_filter)
        return "/query?" + urlencode({"db": database, "epoch": "ms", "q": text})

    def metricsql_target(self, hosts: list[str], now_ms: int) -> str:
        """Return the path and the parameters of the request to VictoriaMetrics, which bypasses its result cache."""
        text = self._expand(self.metricsql, hosts)
        start, end = f"{(now_ms - self.range_ms) / 1000:.3f}", f"{now_ms / 1000:.3f}"
        if self.label:
            return f"/api/v1/label/{self.label}/values?" + urlencode({"match[]": text, "start": start, "end": end})
        if not self.interval_s:
            return "/api/v1/query?" + urlencode({"query": text, "time": end, "nocache": 1})
        parameters = {"query": text, "start": start, "end": end, "step": self.interval_s, "nocache": 1}
        return "/api/v1/query_range?" + urlencode(parameters)

    def _expand(self, text: str, hosts: list[str]) -> str:
        pattern = hosts[0] if len(hosts) == 1 else f"({'|'.join(hosts)})"
        interval = f"{self.interval_s}s" if self.interval_s % 60 else f"{self.interval_s // 60}m"
        return text.replace("$host", pattern).replace("$interval", interval)


_WHERE = 'WHERE ("host" =~ /^$host$/) AND $timeFilter'
_HOST = 'host=~"$host"'

SMALL_QUERY = Panel(
    "CPU of one host, 1 h",
    3,
    _HOUR_MS,
    10,
    f'SELECT mean("usage_user") FROM "cpu" {_WHERE} GROUP BY time($interval) fill(null)',
    f"avg(avg_over_time(cpu_usage_user{{{_HOST}}}[$interval]))",
)

DASHBOARD = (
    SMALL_QUERY,
    Panel(
        "three CPU fields of one host, 1 h",
        2,
        _HOUR_MS,
        10,
        'SELECT mean("usage_user") AS "user", mean("usage_system") AS "system", mean("usage_iowait") AS "iowait" '
        'FROM "cpu" WHERE ("host" =~ /^$host$/ AND "cpu" = \'cpu-total\') AND $timeFilter '
        "GROUP BY time($interval) fill(null)",
        f'avg_over_time({{__name__=~"cpu_usage_(user|system|iowait)",cpu="cpu-total",{_HOST}}}[$interval]) '
        "keep_metric_names",
    ),
    Panel(
        "load of one host, 15 min",
        1,
        15 * _MINUTE_MS,
        10,
        f'SELECT max("load1") FROM "system" {_WHERE} GROUP BY time($interval) fill(none)',
        f"max(max_over_time(system_load1{{{_HOST}}}[$interval]))",
    ),
    Panel(
        "memory of one host, 3 h",
        2,
        3 * _HOUR_MS,
        30,
        f'SELECT mean("used") FROM "mem" {_WHERE} GROUP BY time($interval) fill(null)',
        f"avg(avg_over_time(mem_used{{{_HOST}}}[$interval]))",
    ),
    Panel(
        "network rate of one host, 1 h",
        2,
        _HOUR_MS,
        10,
        f'SELECT non_negative_derivative(mean("bytes_recv"), 1s) * 8 FROM "net" {_WHERE} '
        'GROUP BY time($interval), "interface" fill(null)',
        f"sum(rate(net_bytes_recv{{{_HOST}}}[$interval])) by (interface) * 8",
    ),
    Panel(
        "disks of one host, 24 h",
        1,
        DAY_MS,
        300,
        f'SELECT mean("used_percent") FROM "disk" {_WHERE} GROUP BY time($interval), "path" fill(previous)',
        f"avg(avg_over_time(disk_used_percent{{{_HOST}}}[$interval])) by (path)",
    ),
    Panel(
        "CPU of one host, 7 d",
        1,
        7 * DAY_MS,
        1800,
        f'SELECT mean("usage_idle") FROM "cpu" {_WHERE} GROUP BY time($interval) fill(null)',
        f"avg(avg_over_time(cpu_usage_idle{{{_HOST}}}[$interval]))",
    ),
    Panel(
        "last uptime of one host, 1 h",
        2,
        _HOUR_MS,
        0,
        f'SELECT last("uptime") FROM "system" {_WHERE}',
        f"last_over_time(system_uptime{{{_HOST}}}[1h])",
    ),
    Panel(
        "last memory of one host, 24 h",
        2,
        DAY_MS,
        0,
        f'SELECT last("used_percent") FROM "mem" {_WHERE}',
        f"last_over_time(mem_used_percent{{{_HOST}}}[24h])",
    ),
    Panel(
        "CPU of four hosts, 1 h",
        2,
        _HOUR_MS,
        20,
        f'SELECT mean("usage_user") FROM "cpu" {_WHERE} GROUP BY time($interval), "host" fill(null)',
        f"avg(avg_over_time(cpu_usage_user{{{_HOST}}}[$interval])) by (host)",
        hosts=4,
    ),
    Panel(
        "load of all hosts, 1 h",
        1,
        _HOUR_MS,
        60,
        'SELECT mean("load1") FROM "system" WHERE $timeFilter GROUP BY time($interval), "host" fill(null)',
        "avg(avg_over_time(system_load1[$interval])) by (host)",
    ),
    Panel(
        "last memory of all hosts, 15 min",
        1,
        15 * _MINUTE_MS,
        0,
        'SELECT last("used_percent") FROM "mem" WHERE $timeFilter GROUP BY "host"',
        "last_over_time(mem_used_percent[15m])",
    ),
    Panel(
        "variable: hosts",
        1,
        _HOUR_MS,
        0,
        'SHOW TAG VALUES FROM "system" WITH KEY = "host"',
        "system_uptime",
        label="host",
    ),
    Panel(
        "variable: disks of one host",
        1,
        _HOUR_MS,
        0,
        'SHOW TAG VALUES FROM "disk" WITH KEY = "path" WHERE "host" =~ /^$host$/',
        f"disk_total{{{_HOST}}}",
        label="path",
    ),
)

_REPORT_FIELDS = ("usage_user", "usage_system", "usage_iowait")
_REPORT_SERIES = f'{{__name__=~"cpu_({"|".join(_REPORT_FIELDS)})"}}[$interval]'

REPORT = Panel(
    "report: all hosts, 14 d",
    1,
    14 * DAY_MS,
    3600,
    "SELECT "
    + ", ".join(f'mean("{field}"), percentile("{field}", 95)' for field in _REPORT_FIELDS)
    + ' FROM "cpu" WHERE $timeFilter GROUP BY time($interval), "host" fill(none)',
    f'union(label_set(avg_over_time({_REPORT_SERIES}) keep_metric_names, "statistic", "mean"), '
    f'label_set(quantile_over_time(0.95, {_REPORT_SERIES}) keep_metric_names, "statistic", "p95"))',
)

"""Writes the series of a dashboard file, such as ``dashboard.txt``, and runs its panels as Grafana would."""

import random
from datetime import UTC, datetime
from itertools import accumulate, pairwise
from typing import NamedTuple

from tests.inputs.prometheus.requests import series
from tests.reference.promql.servers import database_api
from tests.rules.downsampling import history
from tests.rules.downsampling.history import HOUR, RAW_FROM

HOSTS = "abc"
FIRST = RAW_FROM - 9 * HOUR
SECONDS = range(FIRST, RAW_FROM + HOUR, 30)
"""Three shard groups that will be downsampled, and one that stays raw."""
SIGNALS = {
    "noisy": lambda rng: (round(rng.uniform(5, 60), 3) for _ in SECONDS),
    "signed": lambda rng: (round(rng.gauss(0, 300), 3) for _ in SECONDS),
    "drifting": lambda rng: accumulate((rng.randrange(-9, 10) for _ in SECONDS[1:]), initial=5000),
    "constant": lambda rng: [8192] * len(SECONDS),
    "counter": lambda rng: accumulate(rng.randrange(100) for _ in SECONDS),
    "resetting": lambda rng: accumulate(SECONDS[1:], lambda n, t: n + rng.randrange(99) if t % 9990 else 0, initial=0),
    "boolean": lambda rng: (second % 7000 < 900 for second in SECONDS),
    "string": lambda rng: ('"eco"' if second % 11_000 < 4000 else '"day"' for second in SECONDS),
    "code": lambda rng: (int(second % 8000 > 700) for second in SECONDS),
}
VIEWS = {
    "whole hours": (FIRST + HOUR, RAW_FROM + HOUR, HOUR),
    "zoomed": (FIRST + HOUR + 1437, RAW_FROM + 1437, 600),
}
"""The start, the end and the interval of each time range that the dashboard shows."""


class Panel(NamedTuple):
    language: str
    query: str
    view: str

    def run(self, node):
        """Return the rows of each series, or the error message."""
        start, end, interval = VIEWS[self.view]
        low, high = (f"'{datetime.fromtimestamp(second, UTC):%FT%TZ}'" for second in (start, end))
        text = self.query.replace("$timeFilter", f"time >= {low} AND time < {high}").replace("$timeFrom", low)
        text = text.replace("$interval", f"{interval}s").replace("$__rate_interval", f"{interval}s")
        if self.language == "sql":
            found, _ = history.sql(node, text)
            return found.get("error") or {"": found["rows"]}
        if self.language == "promql":
            found = history.promql(node, text, step=interval, seconds=(start, end - 1))
            return found.get("error") or {
                str(sorted(one["metric"].items())): [[second, _number(value)] for second, value in one["values"]]
                for one in found["data"]["result"]
            }
        found = node.query(text, db="d", epoch="s")
        found = found.get("results", [found])[0]
        return found.get("error") or {
            f"{one['name']}{one.get('tags')}": one["values"] for one in found.get("series", ())
        }


def _number(value):
    return value if value == value else None  # NaN differs from itself.


def load(node, text):
    """Write the series of a dashboard file to the database ``d``, and return its panels."""
    rng, panels, fields = random.Random(1), [], {}
    for kind, rest in (line.split(" ", 1) for line in text.splitlines() if line and not line.startswith("#")):
        if kind in SIGNALS:
            key, *names = rest.split()
            fields.setdefault(key, {}).update(dict.fromkeys(names, SIGNALS[kind]))
        else:
            panels += [Panel(kind, rest, view) for view in VIEWS]
    for key, signals in fields.items():
        lines = []
        for host in HOSTS:
            columns = [[f"{name}={value}" for value in signal(rng)] for name, signal in signals.items()]
            lines += [f"{key},host={host} {','.join(row)} {t}" for t, *row in zip(SECONDS, *columns, strict=True)]
        history.write(node, lines)
    for host in HOSTS:
        _write_histograms(node, host, rng)
    return panels


def native_histogram(second, counts):
    """Return a native histogram whose buckets have the bounds 1, 2, 4 and so on."""
    return {
        "timestamp": second * 1000,
        "count_int": sum(counts),
        "sum": 2.0 * sum(counts),
        "positive_spans": [{"offset": 0, "length": len(counts)}],
        "positive_deltas": [count - previous for previous, count in pairwise([0, *counts])],
    }


def _write_histograms(node, host, rng):
    buckets = [list(accumulate(rng.randrange(1, most) for _ in SECONDS)) for most in (40, 20, 3)]
    scrapes = list(zip(SECONDS, zip(*buckets, strict=True), strict=True))
    database_api(node.url(""), "d").write_encoded(
        series({"__name__": "rpc", "host": host}, histograms=[native_histogram(*one) for one in scrapes[::5]]),
        *(
            series(
                {"__name__": "wait_bucket", "host": host, "le": bound},
                *((second * 1000, sum(counts[:size])) for second, counts in scrapes),
            )
            for size, bound in enumerate(("1", "2", "+Inf"), 1)
        ),
    )

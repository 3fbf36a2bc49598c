"""Compare the query times of DSDB and Prometheus for native histograms.

    python -m benchmarks.native_histograms [--series 100] [--hours 3] [--seconds 3]

Both servers receive one metric with 48 buckets per series at an interval of 15 s. The method and the output are as in
benchmarks.promql. Prometheus 2.42 interpolates linearly within a bucket, so the results may differ by 0.2 %.
"""

from __future__ import annotations

import argparse
import contextlib
import sys
import tempfile
from itertools import chain
from pathlib import Path

from benchmarks._program import machine, stop_servers_on_signal
from benchmarks._scrapes import INTERVAL_MS, histogram_scrapes, request_bodies
from benchmarks.promql import HEADING, START_S, WARM_UP_S, Case, load, run_case
from benchmarks.remote_write import HistogramPrometheus
from benchmarks.tsbs.systems import HOST, Dsdb

_QUANTILE = "histogram_quantile(0.99, sum by (handler) (rate(rpc[5m])))"
_ONE = 'rpc{instance="web0",handler="/0"}'
# A round quantile of few observations can fall between two buckets, where Prometheus 2 and 3 choose differently.
CASES = (
    Case("quantile of sums", _QUANTILE, None, 60, 0.002),
    Case("quantile, instant", _QUANTILE, 0, 0, 0.002),
    Case("quantile per series", "histogram_quantile(0.9137, rate(rpc[5m]))", 1, 15, 0.002),
    Case("one series, 1 h", f"histogram_quantile(0.9137, rate({_ONE}[5m]))", 1, 15, 0.002),
    Case("fraction", "histogram_fraction(0, 0.125, sum(rate(rpc[5m])))", None, 60),
    Case("count", "sum(histogram_count(rate(rpc[5m])))", None, 60),
    Case("latest sum, instant", "histogram_sum(sum(rpc))", 0),
)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--series", type=int, default=100)
    parser.add_argument("--hours", type=float, default=3)
    parser.add_argument("--seconds", type=float, default=3, help="the measuring time for each query and server")
    parser.add_argument("--host", default=HOST, help="the loopback address of the servers")
    chosen = parser.parse_args()
    stop_servers_on_signal()
    machine()
    labels = [
        {"__name__": "rpc", "handler": f"/{at % 10}", "instance": f"web{at // 10}"} for at in range(chosen.series)
    ]
    count = (WARM_UP_S + round(chosen.hours * 3600)) * 1000 // INTERVAL_MS
    bodies = list(
        chain.from_iterable(request_bodies(labels, histogram_scrapes(len(labels), count, START_S * 1000 + 1)))
    )
    with tempfile.TemporaryDirectory() as root, contextlib.ExitStack() as stack:
        systems = [
            stack.enter_context(kind(Path(root) / kind.name, host=chosen.host)) for kind in (Dsdb, HistogramPrometheus)
        ]
        for system in systems:
            load(system, bodies)
        print(HEADING)
        agree = [run_case(case, systems, chosen.hours, chosen.seconds) for case in CASES]
    return 0 if all(agree) else 1


if __name__ == "__main__":
    sys.exit(main())

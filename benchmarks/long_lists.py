"""Measures queries with 20,000 literal alternatives over as many series: ``python -m benchmarks.long_lists``."""

from __future__ import annotations

import argparse
import random
import tempfile
import time
import urllib.parse
from pathlib import Path

from tests.live.daemons import Daemon, request

QUERIES = (
    ("/prometheus/d/api/v1/query", "query", "count(m{pod=~`(@)`})"),
    ("/prometheus/d/api/v1/query", "query", "count(m{pod!~`(@)`})"),
    ("/prometheus/d/api/v1/query", "query", "count(m{pod=~`(@).*`})"),
    ("/prometheus/d/api/v1/label/pod/values", "match[]", "m{pod=~`(@)`}"),
    ("/query", "q", "SELECT sum(value) FROM m WHERE pod =~ /^(@)$/"),
    ("/query", "q", "SHOW TAG VALUES WITH KEY = pod WHERE pod =~ /^(@)$/"),
)


def measure(node: Daemon, path: str, name: str, text: str) -> str:
    """Return the elapsed time of a query and the node's CPU time, in milliseconds."""
    body = urllib.parse.urlencode({name: text, "db": "d", "time": 1}).encode()
    cpu_s, start_s = node.metric("process_cpu_seconds_total"), time.perf_counter()
    answer = request("POST", node.url(path), body, timeout_s=120)
    elapsed_s = time.perf_counter() - start_s
    assert answer.status == 200 and b'"error"' not in answer.body, answer.body[:300]
    return f"{elapsed_s * 1000:6.0f}/{(node.metric('process_cpu_seconds_total') - cpu_s) * 1000:<5.0f}"


def main() -> None:
    """Run each query with a new list, with the same list again, and with a short pattern for the same series."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--host", default="127.0.0.1")
    rng = random.Random(1)
    names = [f"checkout-service.eu-{rng.getrandbits(80):020x}" for _ in range(20_000)]
    with tempfile.TemporaryDirectory() as root:
        node = Daemon(Path(root), parser.parse_args().host, monitored=False)
        try:
            node.start().rows("CREATE DATABASE d")
            assert node.write("\n".join(f"m,pod={name} value=1 1" for name in names), db="d").status == 204
            for state in ("hot", "cold"):
                print(f"{state} shard, elapsed/CPU ms: new list, same list, short pattern")
                for path, name, text in QUERIES:
                    listed = "|".join(rng.sample(names, len(names))).replace(".", r"\.")
                    print(*(measure(node, path, name, text.replace("@", one)) for one in (listed, listed, "c.*")), text)
                node.stop()
                node.start()
        finally:
            node.kill()


if __name__ == "__main__":
    main()

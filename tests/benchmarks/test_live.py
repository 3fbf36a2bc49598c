"""The live benchmark: a small run with real servers, and its HTTP client. No speed is tested."""

from __future__ import annotations

import asyncio
import gzip
import json
import subprocess
from pathlib import Path

import pytest

from benchmarks.live.__main__ import main
from benchmarks.live.agents import Fleet
from benchmarks.live.client import Client
from benchmarks.live.deployments import LAYOUTS, Deployment
from benchmarks.live.panels import DASHBOARD
from benchmarks.live.traffic import Traffic
from benchmarks.tsbs.systems import ServerFailed
from tests.benchmarks.programs import run_main
from tests.helpers.tools import needs

BODY = b'{"results":[]}\r\n0\r\n\r\n' * 3
COMPRESSED = gzip.compress(BODY)

needs_influxdb = needs("influxd")


def run_benchmark(directory: Path, systems: str, *options: str) -> subprocess.CompletedProcess[str]:
    size = ["--hosts", "4", "--days", "0.05", "--seconds", "0.3", "--warm-up-s", "0.2"]
    return run_main(main, "--keep", directory, "--out", directory, "--systems", systems, *size, *options)


@pytest.mark.slow
@needs_influxdb
def test_a_small_run_succeeds_and_a_different_result_fails(tmp_path: Path) -> None:
    done = run_benchmark(tmp_path, "influxdb,dsdb-auth")
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"dsdb-auth: {2 * (len(DASHBOARD) + 1)} results equal InfluxDB's" in done.stdout
    metrics = json.loads((tmp_path / "live.json").read_text())["metrics"]
    assert list(metrics) == ["influxdb", "dsdb-auth"]
    assert {"live_panels_per_s", "report_write_p99_ms", "query_cpu_ms", "row_cpu_us"} <= metrics["dsdb-auth"].keys()

    done = run_benchmark(tmp_path, "influxdb,dsdb-1", "--alternate", "--rounds", "2")
    assert f"dsdb-1: {len(DASHBOARD) + 1} results equal InfluxDB's" in done.stdout, done.stderr

    for path in tmp_path.glob("influxdb-results-*.json"):
        path.write_text(path.read_text().replace("web003", "web004"))
    done = run_benchmark(tmp_path, "dsdb-1")
    assert done.returncode == 1
    assert "differs from InfluxDB's" in done.stdout
    assert "loading" not in done.stderr


@pytest.mark.slow
@needs_influxdb
def test_error_responses_and_empty_results_fail(tmp_path: Path) -> None:
    with Deployment(LAYOUTS["influxdb"], tmp_path, "127.0.0.1", is_loading=True) as deployment:
        traffic = Traffic(deployment, Fleet(hosts=1, days=1, end_ms=1_700_000_000_000))
        with pytest.raises(ServerFailed, match="a write failed: 404"):
            traffic.write([b"cpu v=1"])
        with pytest.raises(ServerFailed, match="database not found"):
            traffic.results()
        deployment.create_database()
        with pytest.raises(ServerFailed, match="returned no rows: 200"):
            traffic.results()


@pytest.mark.parametrize(
    "rest",
    [
        b"Content-Length: %d\r\n\r\n%s" % (len(BODY), BODY),
        b"Content-Length: %d\r\nConnection: close\r\n\r\n%s" % (len(BODY), BODY),
        b"Content-Encoding: gzip\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n%s\r\n%x\r\n%s\r\n0\r\n\r\n"
        % (COMPRESSED[:5], len(COMPRESSED) - 5, COMPRESSED[5:]),
    ],
    ids=["length", "close", "chunked"],
)
def test_the_client_reads_responses_that_arrive_byte_by_byte(rest: bytes) -> None:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            while await reader.readline():
                for byte in b"HTTP/1.1 200 OK\r\n" + rest:
                    writer.write(bytes([byte]))
                    await asyncio.sleep(0)
        finally:
            writer.close()

    async def exchange_twice() -> list[bytes]:
        async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
            client = Client(*server.sockets[0].getsockname())
            bodies = [(await client.exchange(b"request\n")).body() for _ in range(2)]
            client.close()
            await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
            return bodies

    assert asyncio.run(exchange_twice()) == [BODY, BODY]

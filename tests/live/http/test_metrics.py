"""``GET /metrics`` meets the expectations of Prometheus and of alerting rules."""

from __future__ import annotations

import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING

import pytest
from prometheus_client.openmetrics.parser import text_string_to_metric_families as parse_openmetrics
from prometheus_client.parser import text_string_to_metric_families

from dsdb_tools.backup import program
from tests.docs.markdown import first_cells, named, part
from tests.docs.readme import REPOSITORY
from tests.helpers.certificates import make_certificate
from tests.helpers.tools import needs
from tests.live.daemons import Cluster, Daemon, free_port, request, wait_until
from tests.live.released import released_environ

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.slow
OPENMETRICS = "application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5,*/*;q=0.1"

HANGING_DISK = """
import pathlib, time
from dsdbd.storage.store import Store
stats = Store.stats
def hanging(store):
    while pathlib.Path({marker!r}).exists():
        time.sleep(0.05)
    return stats(store)
Store.stats = hanging
"""


@pytest.fixture(scope="module")
def page(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The metrics of a node with TLS and a listener, after a write, a query and a backup, while a peer is down."""
    cluster = Cluster(tmp_path_factory.mktemp("metrics"))
    pem = cluster.root / "meta.pem"
    make_certificate(pem)
    settings = {
        "meta": ["https-enabled = true", f'https-certificate = "{pem}"'],
        "udp": ["enabled = true", f'bind-address = "127.0.0.1:{free_port()}"'],
    }
    try:
        first = cluster.add(settings=settings).start()
        second = cluster.add(join=[first.meta_address]).start()
        first.query("CREATE DATABASE d WITH REPLICATION 2")
        assert first.write("m v=1", db="d").status == 204
        assert first.rows("SELECT count(v) FROM m", db="d")
        assert program.run(["backup", "-host", first.address, str(cluster.root / "backup")], {}) == 0
        second.kill()
        wait_until(lambda: first.metric("dsdb_health_problems", check="peers"), "the other node is missed")
        assert first.write("m v=2", db="d").status == 204
        wait_until(lambda: first.metric("dsdb_top_writer_points_per_second"), "a write of the last seconds is shown")
        yield first.get("/metrics").body.decode()
    finally:
        cluster.close()


def labels_of(page: str) -> dict[str, set[str]]:
    """Return the label names of each sample name."""
    found: dict[str, set[str]] = {}
    for family in text_string_to_metric_families(page):
        for sample in family.samples:
            found.setdefault(sample.name, set()).update(sample.labels)
    return found


def test_reference_documents_every_metric_and_label(page: str) -> None:
    text = (REPOSITORY / "docs" / "reference" / "metrics.md").read_text(encoding="utf-8")
    released = part(text, "Legacy metric names")
    rows = [line.split("|") for line in text.replace(released, "").splitlines() if line.startswith("| `")]
    described = {name: named([row[2]]) for row in rows for name in named([row[1]])}
    served = set(re.findall(r"^# TYPE (\w+)", page, re.MULTILINE))
    assert served == described.keys() | named(first_cells(released))
    labels = labels_of(page)
    assert {name: given for name, given in described.items() if labels.get(name, given) != given} == {}


def selectors(rules: str) -> set[tuple[str, str]]:
    """Return the (metric, label) pairs used in rule expressions; the label is "" if a selector has no labels."""
    found = set()
    for name, matchers in re.findall(r"\b((?:dsdb|process)_\w+)(?:\{(.*?)\})?", rules):
        found |= {(name, label) for label in re.findall(r"(\w+)[=!]", matchers) or [""]}
    return found


def test_alerts_use_only_exported_metrics_and_labels(page: str) -> None:
    rules = (REPOSITORY / "packaging" / "prometheus" / "alerts.yml").read_text()
    served, used = labels_of(page), selectors(rules)
    used.remove(("dsdb_process_up", ""))  # Only a service with several processes has it.
    assert len(used) > 15
    assert sorted(pair for pair in used if pair[0] not in served or (pair[1] and pair[1] not in served[pair[0]])) == []


@pytest.mark.debian
@needs("promtool")
def test_promtool_reports_no_problems(page: str) -> None:
    done = subprocess.run(["promtool", "check", "metrics"], input=page, capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


def test_metric_values(page: str) -> None:
    def value(name: str, **labels: str) -> float:
        families = text_string_to_metric_families(page)
        (found,) = [
            one.value
            for family in families
            for one in family.samples
            if one.name == name and labels.items() <= one.labels.items()
        ]
        return found

    assert value("dsdb_writes_total", outcome="ok") == 2
    assert value("dsdb_points_total", outcome="stored") == 2
    assert value("dsdb_query_seconds_count") == 2
    assert value("dsdb_http_requests_total", route="/write", code="204") == 2
    assert value("dsdb_http_request_seconds_count", route="/write") == 2
    assert value("dsdb_database_series", database="d") == value("dsdb_database_measurements", database="d") == 1
    assert value("dsdb_top_measurement_points_per_second", database="d", measurement="m") > 0
    assert value("dsdb_top_writer_points_per_second", writer="127.0.0.1") > 0
    assert value("dsdb_peer_up") == 0
    assert value("dsdb_cluster_shards") == value("dsdb_cluster_shards_underreplicated") == 1
    assert 0 < value("dsdb_disk_free_bytes", directory="data") < value("dsdb_disk_size_bytes", directory="data")
    started_s = value("process_start_time_seconds")
    assert started_s - 2 < value("dsdb_backup_last_success_timestamp_seconds") < started_s + 600
    left_s = value("dsdb_certificate_expiry_timestamp_seconds") - started_s
    assert 86400 < left_s < 3 * 86400
    assert value("process_open_fds") > 10 and value("process_cpu_seconds_total") > 0


def test_format_follows_accept_header(open_daemon: Daemon) -> None:
    def answer(accept: str) -> tuple[str, str]:
        found = request("GET", open_daemon.url("/metrics"), headers={"Accept": accept})
        assert found.status == 200
        return found.headers["Content-Type"], found.body.decode()

    for accept in ("", "*/*", "text/html", "application/openmetrics-text;version=x", "text/plain;version=é"):
        content_type, text = answer(accept.encode().decode("latin-1"))
        assert content_type == "text/plain; version=0.0.4; charset=utf-8"
        assert "\n# TYPE dsdb_writes_total counter\n" in text
    content_type, text = answer(OPENMETRICS)
    assert content_type.startswith("application/openmetrics-text; version=1.0.0; charset=utf-8")
    # This parser rejects conflicting names.
    families = {family.name: family.type for family in parse_openmetrics(text)}
    assert families["dsdb_writes"] == "counter"


def test_hanging_disk_omits_only_storage_metrics(cluster: Cluster) -> None:
    marker = cluster.root / "hangs"
    (cluster.root / "sitecustomize.py").write_text(HANGING_DISK.format(marker=str(marker)))
    daemon = cluster.add(environ={"PYTHONPATH": str(cluster.root)}).start()
    assert b"\ndsdb_storage_log_files " in daemon.get("/metrics").body
    marker.touch()
    # Send more concurrent scrapes than the daemon has threads for them.
    with ThreadPoolExecutor(40) as readers:
        pages = [answer.body for answer in readers.map(lambda _: daemon.get("/metrics"), range(40))]
    assert all(b"\ndsdb_disk_free_bytes{" in page and b"dsdb_storage_log_files" not in page for page in pages)
    marker.unlink()
    wait_until(lambda: b"\ndsdb_storage_log_files " in daemon.get("/metrics").body, "the disk answers again")


def test_database_names_are_visible_only_to_administrators(cluster: Cluster) -> None:
    daemon = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    daemon.query("CREATE USER root WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    daemon.query("CREATE DATABASE hidden; CREATE USER guest WITH PASSWORD 'guest'", u="root", p="secret")
    assert daemon.write("m v=1", db="hidden", u="root", p="secret").status == 204
    for login in ({}, {"u": "guest", "p": "guest"}, {"u": "root", "p": "wrong"}):
        answer = daemon.get("/metrics", **login)
        assert answer.status == 200
        assert b"dsdb_writes_total" in answer.body and b"hidden" not in answer.body
    assert b'dsdb_database_series{database="hidden"} 1.0' in daemon.get("/metrics", u="root", p="secret").body


def test_released_metric_names_are_still_exported(cluster: Cluster, page: str) -> None:
    released = cluster.add(environ=released_environ()).start()
    joined = cluster.add(environ=released.environ, join=[released.meta_address]).start()
    wait_until(lambda: b"dsdb_peer{" in released.get("/metrics").body, "the other node is known")

    def series(text: str) -> set[tuple[str, ...]]:
        samples = [one for family in text_string_to_metric_families(text) for one in family.samples]
        kept = [one for one in samples if "route" not in one.labels]
        return {(one.name, *(f"{k}={v}" for k, v in sorted(one.labels.items()) if k != "peer")) for one in kept}

    then, now = series(released.get("/metrics").body.decode()), series(page)
    assert len(then) > 80 and joined
    assert then - now == set()

"""The live activity view of a busy node."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.live.coordinator.test_running_queries import Stalled
from tests.live.daemons import wait_until
from tests.live.http.page.test_login import ROOT, log_in

if TYPE_CHECKING:
    from tests.helpers.browser import Page
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow
NAME = "<img src=x onerror=document.title='run'>"
SLOW = "SELECT max(v) FROM m WHERE time >= 0 AND time < 400000s GROUP BY time(1s)"
"""A large result from one point. The query runs until its client has read the result."""
QUERY = "document.querySelector('.queries pre')"


def test_slow_query_can_be_viewed_copied_and_killed(cluster: Cluster, page: Page) -> None:
    node = cluster.add().start()
    node.query(f'CREATE DATABASE "{NAME}"')
    assert node.write("m v=1 0", db=NAME).status == 204
    page.open(node.url("/#now"))
    page.wait_text("No queries are running.")
    page.wait_text(f"{NAME} · m")  # a measurement that was written just now
    with Stalled(node.host, node.http_port, SLOW, db=NAME):
        page.until(f"{QUERY}.innerText.startsWith('SELECT max(')", "the query is listed")
        page.js(f"getSelection().selectAllChildren({QUERY})")
        before = page.js("document.querySelector('.queries td').innerText")
        page.until(f"document.querySelector('.queries td').innerText !== {before!r}", "the page is refreshed")
        assert page.js("getSelection().toString()").startswith("SELECT max(")
        page.click_text("Kill")
        wait_until(lambda: len(node.rows("SHOW QUERIES")) == 1, "the query has ended")
    page.until("document.querySelector('.queries td').innerText === 'ended'", "the query is shown as ended")
    assert page.js("document.title") != "run"


def test_a_reader_is_told_which_node_did_not_respond(cluster: Cluster, page: Page) -> None:
    first, _, last = cluster.grow(3, settings={"http": ["auth-enabled = true"]})
    first.query("CREATE USER root WITH PASSWORD 'rootword' WITH ALL PRIVILEGES")
    first.query("CREATE DATABASE d; CREATE USER ann WITH PASSWORD 'word'; GRANT READ ON d TO ann", **ROOT)
    last.kill()
    page.open(first.url("/#now"))
    log_in(page, "ann", "word")
    page.wait_text(f"because {last.address} did not respond")


def test_statistics_appear_after_restart_enables_monitoring(cluster: Cluster, page: Page) -> None:
    node = cluster.add(settings={"monitor": ['store-interval = "1s"']}, monitored=False).start()
    page.open(node.url("/#now"))
    page.wait_text("No statistics in this time range.")
    node.stop()
    page.wait_text("This node is unreachable.")
    node.monitored = True
    node.start()
    page.until("!document.body.innerText.includes('This node is unreachable.')", "the page reconnects")
    page.until(f"/{node.address}\\s*[\\d.]+ MB/.test(document.body.innerText)", "the memory chart shows the node")
    page.click_text("15 min")
    page.until("location.hash === '#now?last=15m'", "the URL has the range")
    node.query("CREATE DATABASE newer")
    page.click_text("Explore")
    page.until("document.querySelector('.tree .branch').dataset.name === 'newer'", "_internal is listed last")

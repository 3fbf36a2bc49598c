"""The live activity view of a busy node."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import wait_until

if TYPE_CHECKING:
    from tests.helpers.browser import Page
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow
NAME = "<img src=x onerror=document.title='run'>"
SLOW = "SELECT holt_winters(first(v), 10, 2000) FROM m WHERE time < 900h GROUP BY time(3m) fill(0)"
"""A query that runs for minutes."""
QUERY = "document.querySelector('.queries pre')"


def test_slow_query_can_be_viewed_copied_and_killed(cluster: Cluster, page: Page) -> None:
    node = cluster.add().start()
    node.query(f'CREATE DATABASE "{NAME}"')
    lines = "\n".join(f"m v={hour * hour % 37} {hour * 3600 * 10**9}" for hour in range(900))
    assert node.write(lines, db=NAME).status == 204
    page.open(node.url("/#now"))
    page.wait_text("No queries are running.")
    page.wait_text(f"{NAME} · m")  # a measurement that was written just now
    assert node.get("/query", q=SLOW, db=NAME, **{"async": "true"}).status == 204
    page.until(f"{QUERY}.innerText.startsWith('SELECT holt_winters(')", "the query is seen")
    page.js(f"getSelection().selectAllChildren({QUERY})")
    before = page.js("document.querySelector('.queries td').innerText")
    page.until(f"document.querySelector('.queries td').innerText !== {before!r}", "the page is renewed")
    assert page.js("getSelection().toString()").startswith("SELECT holt_winters(")
    page.click_text("Kill")
    wait_until(lambda: len(node.rows("SHOW QUERIES")) == 1, "the query has ended")
    page.until("document.querySelector('.queries td').innerText === 'ended'", "the page says so, and keeps the text")
    assert page.js("document.title") != "run"


def test_statistics_appear_after_restart_enables_monitoring(cluster: Cluster, page: Page) -> None:
    node = cluster.add(settings={"monitor": ['store-interval = "1s"']}, monitored=False).start()
    page.open(node.url("/#now"))
    page.wait_text("No statistics in this time range.")
    node.stop()
    page.wait_text("This node is unreachable.")
    node.monitored = True
    node.start()
    page.until("!document.body.innerText.includes('This node is unreachable.')", "the page goes on")
    page.until(f"/{node.address}\\s*\\d+ MiB/.test(document.body.innerText)", "the curve of the node's memory is there")
    page.click_text("15 min")
    page.until("location.hash === '#now?last=15m'", "the address has the range")

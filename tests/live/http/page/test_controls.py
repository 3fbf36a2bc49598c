"""The controls of the Explore view: tag filters, Run, Cancel, confirmations, sorting and the time zone."""

from __future__ import annotations

import json
import time
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import Daemon, wait_until
from tests.live.http.page.test_languages import FIRST_HOUR, explore

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.helpers.browser import Page

pytestmark = pytest.mark.slow

TABLE = {"as": "table"}
LANGUAGES = ["influxql", "sql", "promql"]
SLOW = {
    "influxql": "SELECT holt_winters(first(v), 10, 2000) FROM many WHERE time < 5h GROUP BY time(1s) fill(0);" * 20,
    "sql": "SELECT sum(hash(range)) AS many FROM range(1000000000000)",
    "promql": " + ".join(f"sum(quantile_over_time(0.{n}, many_v[1h:100ms]))" for n in range(1, 60)),
}


@pytest.fixture(scope="module")
def daemon(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    made = Daemon(tmp_path_factory.mktemp("controls")).start()
    try:
        made.query("CREATE DATABASE data")
        lines = [f"many,k={k} v={(k + n * n) % 17 + 1} {n * 10**9}" for k in range(100) for n in range(500)]
        lines += [f"cpu,host={host} v={v} {time.time_ns() - 10**10}" for v, host in enumerate(("a.b", "c|'d", "axb"))]
        lines += ["old n=9007199254740993i 0", "old n=-5i 1", "old n=9007199254740992i 20", "old n=-10i 1000000000"]
        lines += ['old s="1970-01-01T00:00:00Z" 2000000000', 'text s="<b>\x1b[2J" 0', "text2 v=1 0"]
        assert made.write("\n".join(lines), db="data").status == 204
        yield made
    finally:
        made.kill()


def wait_column(page: Page, selector: str, *cells: object) -> None:
    found = f"[...document.querySelectorAll('.answer:not([aria-busy]) {selector}')].map(one => one.innerText).join()"
    page.until(f"{found} === {json.dumps(','.join(map(str, cells)))}")


@pytest.mark.parametrize("lang", LANGUAGES)
def test_values_of_a_tag_are_alternatives(daemon: Daemon, page: Page, lang: str) -> None:
    explore(page, daemon, lang=lang, **TABLE)
    page.click_text("cpu")
    page.click(".tree .tag")
    page.wait_text("axb\nc|'d")
    page.click_text("old")
    page.wait_text("Show it")
    page.click_text("a.b")
    wait_column(page, "td.number", 0)
    page.click_text("c|'d")
    page.wait_text("2 rows")
    assert page.js("[...document.querySelectorAll('.tree [aria-pressed=true]')].map(e => e.value)") == ["a.b", "c|'d"]
    page.click_text("a.b")
    wait_column(page, "td.number", 1)
    page.click_text("PromQL" if lang == "sql" else "SQL")
    wait_column(page, "td.number", 1)


def test_empty_result_blames_the_time_range_only_if_it_is_the_cause(daemon: Daemon, page: Page) -> None:
    explore(page, daemon, db="", q="SELECT v FROM many WHERE $timeFilter AND k = 'none'")
    page.wait_text("No points match the query.")
    explore(page, daemon, lang="promql", **TABLE)
    page.click_text("old")
    page.click_text("Show it")
    wait_column(page, "td.number", -10)


def test_completions_do_not_cover_run_and_control_characters_are_visible(daemon: Daemon, page: Page) -> None:
    explore(page, daemon, lang="influxql")
    page.click("textarea")
    page.write("SELECT s FROM text")
    page.until("document.querySelector('[role=option]')", "completions are offered")
    page.click_text("Run")
    page.wait_text(r"<b>\x1b[2J")
    page.wait_text("Use $timeFilter")


@pytest.mark.parametrize("view", ["curves", "csv"])
def test_run_makes_a_change_once_while_refreshing(daemon: Daemon, page: Page, view: str) -> None:
    explore(page, daemon, q=f"SELECT * FROM many; /* c */ CREATE DATABASE new_{view}", live=1, **{"as": view})
    page.wait_text("This query makes changes")
    assert [f"new_{view}"] not in daemon.rows("SHOW DATABASES")
    page.click_text("Run")
    page.until(f"document.querySelector('.tree').innerText.includes('new_{view}')")
    daemon.query(f"DROP DATABASE new_{view}")
    page.js("document.dispatchEvent(new Event('visibilitychange'))")
    page.until("document.querySelector('.answer:not([aria-busy]) table')", "the outcome remains")
    assert [f"new_{view}"] not in daemon.rows("SHOW DATABASES")


@pytest.mark.parametrize(
    ("query", "preview", "left"),
    [
        ("-- it's\nDELETE FROM m WHERE time < 3", "Deletes 2 points from 1 series.", 1),
        ("SHOW DATABASES; drop /* ; */ series where k = 'b;'", "Deletes 1 point from 1 series.", 2),
        ("DELETE FROM m WHERE k = 'none'", "Deletes 0 points from 0 series.", 3),
        ("/**/DROP MEASUREMENT m", "Deletes 3 points from 2 series.", 0),
        ("DROP DATABASE missing", "can remove data", 3),
    ],
)
def test_removal_needs_confirmation(daemon: Daemon, page: Page, query: str, preview: str, left: int) -> None:
    assert daemon.write("m,k=a v=1 1\nm,k=a v=1 2\nm,k=b; v=1 3", db="data").status == 204
    explore(page, daemon, q=query, live=1)
    page.wait_text("This query makes changes")
    page.click_text("Run")
    page.wait_text(preview)
    assert "$timeFilter" not in page.text()
    page.press("Enter")
    page.wait_text("Cancelled. Nothing was changed.")
    assert len(daemon.rows("SELECT v FROM m", db="data")) == 3
    page.click_text("Run")
    page.click(".confirmation .danger")
    page.until("document.querySelector('.answer:not([aria-busy]) .facts').innerText")
    assert len(daemon.rows("SELECT v FROM m", db="data")) == left
    assert ("The change was applied." in page.text()) != query.startswith("SHOW")


@pytest.mark.parametrize("lang", LANGUAGES)
def test_cancel_stops_the_query_on_the_node(daemon: Daemon, page: Page, lang: str) -> None:
    explore(page, daemon, lang=lang, q=SLOW[lang], live=1, **FIRST_HOUR)
    wait_until(lambda: "many" in str(daemon.rows("SHOW QUERIES")), "the query runs")
    page.click_text("Cancel")
    page.wait_text("Cancelled.")
    wait_until(lambda: "many" not in str(daemon.rows("SHOW QUERIES")), "the query has stopped")
    assert "live=" not in page.js("location.hash")


@pytest.mark.parametrize("lang", ["influxql", "sql"])
def test_tables_are_sorted_exactly_and_follow_the_time_zone(daemon: Daemon, page: Page, lang: str) -> None:
    explore(page, daemon, lang=lang, q="SELECT time, n, s FROM old WHERE $timeFilter", **TABLE, **FIRST_HOUR)
    page.click_text("n", "th button")
    wait_column(page, "td.number", 2**53 + 1, 2**53, -5, -10, "null")
    page.press("Enter")
    page.click_text("Run")
    wait_column(page, "td.number", -10, -5, 2**53, 2**53 + 1, "null")
    page.choose("#zone", "Asia/Tokyo")
    page.wait_text("1970-01-01T09:00:02+09:00\tnull\t1970-01-01T00:00:00Z")
    page.click_text("time", "th")
    wait_column(page, "td.number", 2**53 + 1, -5, 2**53, -10, "null")
    assert page.js("document.querySelector('[aria-label=To]').value") == "1970-01-01T10:00"
    page.js("document.querySelector('[aria-label=From]').value = '1970-01-01T09:00:01'")
    page.click_text("Show")
    wait_column(page, "td.number", -10, "null")

"""SQL and PromQL in the Explore view, and the switch between the query languages."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

import pytest

from tests.live.daemons import Daemon, wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.helpers.browser import Page

pytestmark = pytest.mark.slow

FIRST_HOUR = {"from": 0, "to": 3_600_000}
QUERY_BOX = "document.querySelector('textarea').value"


@pytest.fixture(scope="module")
def daemon(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    made = Daemon(tmp_path_factory.mktemp("languages")).start()
    try:
        made.query("CREATE DATABASE data; CREATE RETENTION POLICY long ON data DURATION INF REPLICATION 1")
        now_s = int(time.time())
        lines = [f"load,host=web{n} one={n}.5 {now_s - 60 * i}" for n in range(2) for i in range(1, 11)]
        lines += ["old,host=a value=1 600", "old,host=a value=0 1800", "old,host=b value=-1 1800"]
        assert made.write("\n".join(lines), db="data", precision="s").status == 204
        assert made.write("hourly value=77", db="data", rp="long").status == 204
        yield made
    finally:
        made.kill()


def explore(page: Page, daemon: Daemon, **params: Any) -> None:
    page.open("about:blank")
    page.open(daemon.url(f"/#explore?{urlencode({'db': 'data', **params})}"))


def wait_legend(page: Page, *entries: str) -> None:
    found = "[...document.querySelectorAll('.legend button')].map(one => one.innerText.replace('\\n', ' ')).join('|')"
    wait_until(lambda: page.js(found) == "|".join(entries), f"the legend is {entries}")


def pressed(page: Page) -> list[str]:
    return list(page.js("[...document.querySelectorAll('.choice [aria-pressed=true]')].map(one => one.innerText)"))


def test_selected_field_is_charted_in_every_language(daemon: Daemon, page: Page) -> None:
    explore(page, daemon)
    page.click_text("load")
    page.wait_text("20 points · 2 series")
    page.click_text("SQL")
    page.wait_text("20 rows · 2 series")
    wait_legend(page, "host=web0 0.5", "host=web1 1.5")
    page.click_text("Query plan")
    page.wait_text("Total Time")
    page.click_text("PromQL")
    wait_legend(page, 'load_one{host="web0"} 0.5', 'load_one{host="web1"} 1.5')
    page.click(".tree .tag")
    page.click_text("web1")
    page.wait_text("1 series · step 15 s")
    assert page.js(QUERY_BOX) == 'load_one{host="web1"}'
    history = "[...document.querySelectorAll('.languages option')].map(one => one.value)"
    assert page.js(history) == ["", 'load_one{host="web1"}', "load_one"]
    page.js("history.go(-2)")
    page.wait_text("20 rows · 2 series")
    assert pressed(page) == ["SQL", "Chart"]
    page.click_text("load")
    page.click(".tree .tag")
    page.click_text("web1")
    page.wait_text("10 rows · 1 series")


def test_language_is_remembered_but_urls_take_precedence(daemon: Daemon, page: Page) -> None:
    explore(page, daemon, q="1+1")
    page.wait_text("error parsing query")
    page.click_text("PromQL")
    assert page.js(QUERY_BOX) == "1+1" and "error parsing query" not in page.text()
    page.click_text("Run")
    wait_legend(page, "{} 2")
    assert "lang=promql" in page.js("location.hash")
    explore(page, daemon, db="")
    page.wait_text("load")
    assert pressed(page) == ["PromQL"]
    explore(page, daemon, q="SHOW DATABASES")
    page.wait_text("databases · 1 row")
    assert pressed(page) == ["InfluxQL", "Table"]
    explore(page, daemon, db="", lang="promql", q="count(load_one)")
    wait_legend(page, "{} 2")


def test_sql_results_as_chart_table_and_csv(daemon: Daemon, page: Page) -> None:
    explore(page, daemon, lang="sql", q="SELECT value, value * 2 AS twice, host, time FROM old WHERE $timeFilter")
    page.wait_text("No rows.")
    page.js("location.hash = location.hash + '&from=0&to=3600000'")
    wait_legend(page, "host=a · value 0", "host=a · twice 0", "host=b · value -1", "host=b · twice -2")
    explore(page, daemon, lang="sql", q="SELECT 9007199254740993 AS big, {'a': 1} AS nested, '=1' AS formula")
    page.wait_text('9007199254740993\t{"a":1}')
    assert pressed(page) == ["SQL", "Table"]
    page.click_text("CSV")
    page.wait_text("'=1")
    explore(page, daemon, lang="sql", q="SELECT '😀',\n valu FROM old")
    assert page.until("document.querySelector('.error mark').innerText") == "valu"


def test_large_sql_results_are_cut(daemon: Daemon, page: Page) -> None:
    explore(page, daemon, lang="sql", q="SELECT to_timestamp(range), range FROM range(1000000000)")
    page.wait_text("The chart shows only the first 100,000 rows")
    wait_legend(page, "range 99,999")
    wait_until(lambda: "range(" not in str(daemon.rows("SHOW QUERIES")), "the statement is cancelled")
    for count, is_cut in ((1000, False), (1001, True)):
        explore(page, daemon, lang="sql", q=f"SELECT * FROM range({count})")
        page.wait_text("1,000 rows")
        assert ("Use CSV for all" in page.text()) == is_cut


def test_promql_results_of_every_type(daemon: Daemon, page: Page) -> None:
    explore(page, daemon, lang="promql", q="old / 0", **FIRST_HOUR)
    wait_legend(page, '{host="a"} NaN', '{host="b"} -Inf')
    page.click_text("Table")
    page.wait_text("No series match at the end of the time range")
    explore(page, daemon, lang="promql", q="old / 0", **FIRST_HOUR | {"to": 1_860_000, "as": "table"})
    page.choose("#zone", "UTC")
    page.wait_text('{host="b"}\t1970-01-01T00:31:00Z\t-Inf')
    assert page.js("document.querySelectorAll('tbody tr').length") == 2
    explore(page, daemon, lang="promql", q="old[1h] # raw samples", **FIRST_HOUR)
    page.wait_text("3 samples · 2 series")
    page.click_text("Table")
    page.wait_text('old{host="a"}\t1970-01-01T00:30:00Z\t0\t2\nold{host="b"}')
    page.click_text("CSV")
    page.wait_text('series,time,value\n"old{host=""a""}",1970-01-01T00:10:00Z,1\n')
    page.js("URL.createObjectURL = (blob) => { blob.text().then((text) => window.saved = text); return '#'; }; 0")
    page.js("HTMLAnchorElement.prototype.click = () => {}; 0")
    page.click_text("Download CSV")
    assert page.until("window.saved").endswith('"old{host=""b""}",1970-01-01T00:30:00Z,-1\n')
    page.click_text("Run with curl")
    page.wait_text("/data/api/v1/query --data-urlencode 'query=old[1h] # raw samples' --data-urlencode time=3600")
    explore(page, daemon, lang="promql", q='"=1+1"', **FIRST_HOUR)
    page.wait_text("1970-01-01T01:00:00Z\t=1+1")
    page.click_text("CSV")
    page.wait_text("'=1+1")


def test_promql_errors_and_warnings(daemon: Daemon, page: Page) -> None:
    explore(page, daemon, lang="promql", q='1 +\nold{host="😀"} $ 2')
    page.wait_text("parse error")
    assert page.js("document.querySelector('.error mark').innerText") == "$"
    explore(page, daemon, lang="promql", q="quantile(2, load_one)")
    page.until("document.querySelector('.warnings').innerText.includes('quantile')", "the warning is shown")


def test_promql_reads_the_selected_retention_policy(daemon: Daemon, page: Page) -> None:
    explore(page, daemon, lang="promql", q="hourly")
    page.wait_text("No series match")
    page.choose(".policy select", "long")
    wait_legend(page, "hourly 77")
    address = page.js("location.href")
    page.open("about:blank")
    page.open(address)
    wait_legend(page, "hourly 77")
    assert page.until("document.querySelector('.policy select').value") == "long"


def test_promql_completes_metrics_labels_and_values(daemon: Daemon, page: Page) -> None:
    explore(page, daemon, lang="promql")
    page.click("textarea")
    for typed, offered in (("su", "sum("), ("load_", "load_one"), ("{h", "host"), ('="web1', "web1")):
        page.write(typed)
        page.until(f"document.querySelector('[role=option]')?.innerText === '{offered}'", f"{offered} is offered")
        page.press("Tab")
    page.write("})")
    assert page.js(QUERY_BOX) == 'sum(load_one{host="web1"})'
    page.press("Enter")
    wait_legend(page, "{} 1.5")
    names = page.js("import('./page/explore/languages/promql.js').then((module) => module.FUNCTIONS)")
    responses = {name: daemon.get("/prometheus/data/api/v1/query", query=f"{name}(x)") for name in [*names, "nonsense"]}
    assert [name for name, response in responses.items() if b"unknown function" in response.body] == ["nonsense"]

"""The Explore view: schema tree, queries, charts, tables, CSV and shareable URLs."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import Daemon

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.helpers.browser import Page

pytestmark = pytest.mark.slow

MINUTES = 50
BAD_NAME = "<img src=x onerror=document.title='run'>"
CHART = ".answer canvas"


@pytest.fixture(scope="module")
def daemon(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    made = Daemon(tmp_path_factory.mktemp("explore")).start()
    try:
        now_s = int(time.time())
        lines = [f'load,host=web{n} one={n}.5,text="t" {now_s - 60 * i}' for n in range(3) for i in range(MINUTES)]
        measurement = BAD_NAME.replace(" ", r"\ ")
        key = measurement.replace("=", r"\=")
        lines.append(f'{measurement},tag={key} {key}=1,text="{BAD_NAME}" {now_s - 60}')
        lines.append(f"old value=7 {now_s - 10**7}")
        lines.append(f"counter whole=9007199254740993i {now_s - 60}")
        made.query("CREATE DATABASE data; CREATE DATABASE many")
        assert made.write("\n".join(lines), db="data", precision="s").status == 204
        assert made.write("\n".join(f"item_{n:05d} value={n}" for n in range(10_000)), db="many").status == 204
        yield made
    finally:
        made.kill()


def test_click_shows_chart_and_drag_zooms_in(daemon: Daemon, page: Page) -> None:
    page.open(daemon.url("/#explore?db=data"))
    page.click_text("load")
    page.wait_text("150 points · 3 series")
    page.until(
        "[...document.querySelectorAll('.legend .value')].map(one => one.innerText).join() === '0.5,1.5,2.5'",
        "the chart has been painted, and its legend shows the latest values",
    )
    assert all(f"host=web{n}" in page.text() for n in range(3))
    left, top, width, height = page.js(
        f"(() => {{ const r = document.querySelector('{CHART}').getBoundingClientRect();"
        "return [r.x, r.y, r.width, r.height]; })()"
    )
    for kind, part in (("mouseMoved", 0.5), ("mousePressed", 0.5), ("mouseMoved", 0.7), ("mouseReleased", 0.7)):
        page.mouse(kind, left + part * width, top + height / 2)
    page.until(
        "location.hash.includes('from=') && /\\b(2|3|4)\\d points/.test(document.body.innerText)",
        "the chart is zoomed in",
    )
    page.js("history.back()")
    page.wait_text("150 points · 3 series")


def test_query_completion_and_shareable_url(daemon: Daemon, page: Page) -> None:
    page.open(daemon.url("/#explore?db=data"))
    page.click("textarea")
    page.write("select one from lo")
    page.until("document.querySelector('[role=option]')?.innerText === 'load'", "the measurement is offered")
    page.press("Tab")
    page.write(" where host = 'web")
    page.until("document.querySelectorAll('[role=option]').length === 3", "the values are offered")
    page.press("ArrowDown")
    page.press("Enter")
    assert page.js("document.querySelector('textarea').value") == "select one from load where host = 'web0'"
    page.press("Enter")
    page.wait_text(f"{MINUTES} points · 1 series")
    page.click_text("Table")
    page.wait_text(f"load · {MINUTES} rows")
    page.click_text("CSV")
    page.wait_text("name,tags,time,one")
    address = page.js("location.href")
    page.open("about:blank")
    page.open(address)
    page.wait_text("name,tags,time,one")
    page.click_text("Run with curl")
    page.wait_text("--data-urlencode db=data")
    page.choose(".range label:last-child select", "5")
    page.click_text("Query plan")
    page.wait_text("shards")


def test_warning_is_shown_in_every_view(daemon: Daemon, page: Page) -> None:
    daemon.query("CREATE DATABASE changed")
    assert daemon.write(f'm v=1 1\nm v="on" {10**18}', db="changed").status == 204
    for view, content in (("curves", "1 point"), ("table", "m · 1 row"), ("csv", "name,tags,time,v")):
        page.open("about:blank")
        page.open(daemon.url(f"/#explore?db=changed&q=SELECT+v+FROM+m&as={view}"))
        page.wait_text(content)
        page.wait_text("field has several types")


def test_csv_escapes_formulas(daemon: Daemon, page: Page) -> None:
    daemon.query("CREATE DATABASE formulas")
    assert daemon.write('m s="=1+1",v=-1.5 1', db="formulas").status == 204
    page.open(daemon.url("/#explore?db=formulas&q=SELECT+*+FROM+m&as=csv"))
    page.wait_text("m,,1,'=1+1,-1.5")
    page.js("URL.createObjectURL = (blob) => { blob.text().then((text) => window.saved = text); return '#'; }; 0")
    page.js("HTMLAnchorElement.prototype.click = () => {}; 0")
    page.click_text("Download CSV")
    page.until("""window.saved?.includes("m,,1,'=1+1,-1.5")""", "the saved file is escaped")


def test_a_delete_is_previewed(daemon: Daemon, page: Page) -> None:
    daemon.query("CREATE DATABASE preview")
    assert daemon.write("m v=1 1", db="preview").status == 204
    page.open(daemon.url("/#explore?db=preview&q=EXPLAIN+DELETE+FROM+m"))
    page.choose("#zone", "UTC")
    page.wait_text("1970-01-01T00:00:00.000000001Z")
    assert len(daemon.rows("SELECT v FROM m", db="preview")) == 1


def test_search_among_ten_thousand_measurements(daemon: Daemon, page: Page) -> None:
    page.open(daemon.url("/#explore?db=many"))
    page.wait_text("Showing the first 200. Type to search.")
    page.press("/")
    page.write("IT 4711")
    page.until("document.querySelectorAll('.tree .content button').length === 1", "a single measurement")
    page.click_text("item_04711")
    page.wait_text("1 point")


def test_measurements_are_listed_by_retention_policy(daemon: Daemon, page: Page) -> None:
    daemon.query("CREATE DATABASE two; CREATE RETENTION POLICY long ON two DURATION 520w REPLICATION 1")
    assert daemon.write("fine value=1", db="two").status == 204
    assert daemon.write("hourly mean=1", db="two", rp="long").status == 204
    page.open(daemon.url("/#explore?db=two"))
    page.wait_text("fine")
    assert "hourly" not in page.text()
    page.choose(".policy select", "long")
    page.click_text("hourly")
    page.wait_text("1 point")
    assert page.js("document.querySelector('textarea').value").startswith('SELECT "mean" FROM "long"."hourly"')


def test_stored_strings_are_never_executed(daemon: Daemon, page: Page) -> None:
    page.open(daemon.url("/#explore?db=data"))
    page.click_text(BAD_NAME)
    page.wait_text("1 point")
    page.click_text("Table")
    page.until("document.querySelector('td')?.innerText.length > 0 && document.querySelector('th[scope=col]')")
    assert page.text().count(BAD_NAME) >= 3
    assert page.js("[document.title, document.images.length]") == ["Explore · DSDB", 1], "only the logo"


def test_old_points_are_found_and_integers_are_exact(daemon: Daemon, page: Page) -> None:
    page.open(daemon.url("/#explore?db=data"))
    page.click_text("old")
    page.wait_text("No points in this time range")
    page.click_text("Show it")
    page.wait_text("1 point")
    page.open(daemon.url("/#explore?db=data&as=table&q=select+whole+from+counter"))
    page.wait_text("9007199254740993")


def test_invalid_query_shows_its_error(daemon: Daemon, page: Page) -> None:
    page.open(daemon.url("/#explore?db=data&q=selec"))
    page.wait_text("error parsing query: found selec")


def test_modifying_query_in_url_runs_only_after_confirmation(daemon: Daemon, page: Page) -> None:
    page.open(daemon.url("/#explore?q=CREATE+DATABASE+made"))
    page.wait_text("This query makes changes")
    assert ["made"] not in daemon.rows("SHOW DATABASES")
    page.click_text("Run")
    page.until("[...document.querySelectorAll('.tree button')].some(one => one.innerText === 'made')", "the database")
    page.click_text("CSV")
    page.wait_text("This query makes changes")

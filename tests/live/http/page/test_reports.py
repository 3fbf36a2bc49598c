"""The Storage, Queries and Events views lead an operator to the cause of a problem."""

import re
import time

import pytest

from tests.live.daemons import wait_until
from tests.live.http.page.test_login import ROOT, log_in
from tests.live.sql.workers import ask

pytestmark = pytest.mark.slow
VIEWS = ("Storage", "Queries", "Events")
TAGS = "Tags with the most values"
PANEL = "SELECT percentile(ms, 99) FROM requests WHERE path != '/secret{}' GROUP BY request_id"
NAME, SHOWN = "<img/src>\x1b[2J\u202e", r"<img/src>\x1b[2J\u202e"


def column(page, table, label):
    """Wait until a table has rows, and return the text of a column."""
    cells = f"""document.querySelectorAll('[aria-label="{table}"] td[data-label="{label}"]')"""
    return page.until(f"[...{cells}].map(cell => cell.innerText.trim())", f"{table} has the column {label}")


def plant_problems(cluster):
    """Start a cluster with a runaway tag, an expensive panel and a restarted node, which is the last one."""
    first, second, third = nodes = cluster.grow(3)
    first.query("CREATE DATABASE shop WITH REPLICATION 2; CREATE DATABASE hosts")
    now = int(time.time())
    usual = (f"m{kind},host=h{host} v=1 {now}" for kind in range(15) for host in range(kind + 1))
    runaway = (f"requests,path=/p{n % 7},request_id=r{n:05} ms={n} {now}" for n in range(5000))
    for database, lines in (("hosts", usual), ("shop", runaway)):
        assert first.write("\n".join(lines), db=database, precision="s", consistency="all").status == 204
    third.kill()
    first.wait_down(third)
    third.start()
    wait_until(lambda: all(row["state"] == "up" for row in first.status()["nodes"]), "the node is back")
    for number in range(12):
        second.rows(PANEL.format(number), db="shop")
    second.rows("SELECT last(v) FROM m1", db="hosts")
    return nodes


def test_each_problem_is_found_within_three_clicks(cluster, page):
    first, _, third = plant_problems(cluster)

    page.open(first.url("/"))
    page.click_text("Queries")
    statements = zip(column(page, "Statements", "Statement"), column(page, "Statements", "Calls"), strict=True)
    shape, calls = next(row for row in statements if row[0].startswith("SELECT"))
    assert "percentile(ms, ?)" in shape and calls == "12" and "secret" not in page.text()

    page.click_text("Storage")
    assert column(page, TAGS, "Tag")[0].startswith("request_id")
    assert int(column(page, TAGS, "Values")[0].replace(",", "")) == pytest.approx(5000, rel=0.1)
    assert third.address in column(page, "Disks", "Node")
    assert "The tag request_id of requests" in page.text()
    page.click_text("preview their deletion")
    page.until("[...document.querySelectorAll('.answer td')].some(cell => /^5,?000$/.test(cell.innerText))")
    page.click_text("Storage")
    page.click("[name=find]")
    page.write("request_id")
    assert column(page, "Measurements", "Measurement") == ["requests"]
    assert column(page, "Databases", "Points") == ["5,000"]
    page.click_text("request_id")
    page.wait_text("r00007")

    page.click_text("Events")
    events = list(zip(column(page, "History", "Kind"), column(page, "History", "Node"), strict=True))
    assert {node for kind, node in events if "restart" in kind} == {third.address}

    third.kill()
    page.resize(360, 740)
    try:
        for view in (*VIEWS, "Now"):
            page.click_text(view)
            page.until(f"document.querySelector('h1').innerText === '{view}'")
            page.wait_text(f"because {third.address} did not respond")
            assert page.js("document.documentElement.scrollWidth") == 360
    finally:
        page.resize(1280, 800)
    first.wait_down(third)
    page.click_text("Start")
    page.until(f"document.querySelector('.view-start .node .notice').innerText.includes('{third.address}')")


def test_sorting_filtering_and_refreshing(cluster, page):
    node = cluster.add().start()
    page.open(node.url("/#storage"))
    page.wait_text("There is no data")
    node.query("CREATE DATABASE a; CREATE DATABASE b")
    assert node.write("\n".join(f"m{m},h={h} v=1" for m in range(1, 13) for h in range(m)), db="a").status == 204
    assert node.write("other v=1", db="b").status == 204
    wait_until(lambda: len(ask(node, "FROM system.storage").json["rows"]) == 13, "the measurements are listed")
    page.click_text("Refresh")
    page.wait_text("10 of 13 rows")

    page.click_text("Start")
    page.wait_text("infinite")
    page.click_text("Size and series")
    assert column(page, "Databases", "Series") == ["78"]
    page.js("performance.clearResourceTimings()")
    page.click_text("Show more", "[aria-label=Measurements] button")
    for expected in (range(12, 0, -1), range(1, 13)):
        page.click_text("Series", "[aria-label=Measurements] button")
        assert column(page, "Measurements", "Measurement") == [f"m{number}" for number in expected]
    page.click("[name=find]")
    page.write("OTH")
    page.wait_text("No rows match the filters.")
    page.choose("[name=database]", "")
    assert column(page, "Measurements", "Measurement") == ["other"]
    assert page.js("location.hash") == "#storage?find=OTH"
    assert not page.js("performance.getEntriesByType('resource').some(({name}) => name.includes('/sql?'))")
    page.click_text("other")
    page.wait_text("1 point · 1 series")

    page.click_text("Events")
    page.choose("#zone", "UTC")
    newest = ask(node, "SELECT strftime(max(time) + INTERVAL 9 HOUR, '%Y-%m-%d %H:%M:%S') FROM system.events")
    column(page, "History", "Time")
    page.choose("#zone", "Asia/Tokyo")
    assert column(page, "History", "Time")[:1] == newest.json["rows"][0]
    page.click_text("Open in Explore")
    page.wait_text("user_name")
    assert "$timeFilter" not in page.text()

    node.stop()  # flushes the points
    node.start().query("DROP DATABASE a")
    wait_until(lambda: ask(node, "FROM system.disks WHERE dropped_bytes > 0").json["rows"], "the shards are dropped")
    page.click_text("Storage")
    page.wait_text("B of dropped data for UNDROP")
    page.click_text("SHOW DROPPED")
    page.wait_text("kept_until")


def test_a_reader_sees_its_own_share_with_names_as_text(cluster, page):
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    node.query("CREATE USER root WITH PASSWORD 'rootword' WITH ALL PRIVILEGES")
    node.query("CREATE DATABASE seen; CREATE DATABASE hidden", **ROOT)
    node.query("CREATE USER ann WITH PASSWORD 'word'; GRANT ALL ON seen TO ann", **ROOT)
    for database in ("seen", "hidden"):
        assert node.write(f"{NAME},{NAME}={NAME} v=1", db=database, **ROOT).status == 204
    node.rows(f'DELETE FROM "{NAME}" WHERE time < 5', db="seen", u="ann", p="word")
    page.open(node.url("/#storage"))
    log_in(page, "ann", "word")
    page.wait_text("Disks are visible only to administrators.")
    for view in VIEWS:
        page.click_text(view)
        page.until(f"document.querySelector('h1').innerText === '{view}'")
        page.wait_text(SHOWN)
        assert not re.search("hidden|\x1b|\u202e", page.text())
        assert not page.js("document.querySelectorAll('main img').length")


def test_disabled_sql_is_explained_and_the_view_reconnects(cluster, page):
    node = cluster.add(settings={"sql": ["enabled = false"]}).start()
    page.open(node.url("/#queries"))
    page.wait_text("[sql] enabled is false")
    node.stop()
    page.click_text("Refresh")
    page.wait_text("This node is unreachable.")
    node.settings = {}
    node.start()
    page.wait_text("Total time")
    assert "could not be read" not in page.text()


def test_internal_statistics_are_listed_only_on_request(cluster, page):
    node = cluster.add().start()
    for database, count in (("_internal", 30), ("home", 1)):
        node.query(f"CREATE DATABASE {database}")
        assert node.write("\n".join(f"{database}{n},tag=a v=1" for n in range(count)), db=database).status == 204
    page.open(node.url("/#storage"))
    assert column(page, "Measurements", "Database") == column(page, TAGS, "Database") == ["home"]
    assert sorted(column(page, "Databases", "Database")) == ["_internal", "home"]
    assert "Each value creates a series" not in page.text()
    page.choose("[name=database]", "_internal")
    assert set(column(page, "Measurements", "Database")) == {"_internal"}

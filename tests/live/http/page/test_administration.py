"""An administrator's first ten minutes need no query language."""

import json
import subprocess
import time

import pytest

from tests.live.daemons import wait_until
from tests.live.http.page.test_login import ROOT, log_in

pytestmark = pytest.mark.slow

HOSTILE = """<b>$timeFilter "a"; DROP DATABASE kept; --'“x”"""
DAY_S = 86_400
START_S = 1_700_002_800
WEEK = f"from={(START_S - 3 * DAY_S) * 1000}&to={(START_S + 4 * DAY_S) * 1000}"
"""A range whose intervals are whole hours, also in PromQL."""
AGGREGATES = {"mean": 3, "min": 1, "max": 6, "sum": 9, "count": 3}


def fill(page, form, **values):
    for name, value in values.items():
        selector = "[type=password]" if name == "password" else f"[name='{name}']"
        page.click(f"[aria-label='{form}'] {selector}")
        page.js("document.activeElement.select()")
        page.write(value)


def statement(page, form):
    return page.js(f"document.querySelector(\"[aria-label='{form}'] .statement\").textContent")


@pytest.fixture
def guarded(cluster, page):
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    node.query("CREATE USER root WITH PASSWORD 'rootword' WITH ALL PRIVILEGES")
    page.open(node.url("/"))
    log_in(page, ROOT["u"], ROOT["p"])
    return node


def test_from_an_empty_node_to_a_chart_and_a_token(guarded, page, tmp_path):
    (table := tmp_path / "my house.csv").write_text(
        "Date;the room;temp\n01.02.2020;a;1,5\n01.02.2020;b;2,5\n13.02.2020;a;3\n<img src=x>;a;4\n"
    )
    fill(page, "New database", database="home")
    assert statement(page, "New database") == 'CREATE DATABASE "home"'
    page.click_text("Create database")
    page.attach("[type=file]", table)
    page.click_text("Use -tags the room")
    page.wait_text("3 points would be stored, 1 rejected")
    assert "my house.csv:5: the row has no valid timestamp: <img src=x>" in page.text()
    assert statement(page, "Upload a file") == "dsdb import -database home -tags 'the room' 'my house.csv'"
    assert guarded.rows("SHOW MEASUREMENTS ON home", **ROOT) == []
    page.click_text("Import the valid rows")
    page.click_text("Show the chart")
    page.wait_text("3 points · 2 series")
    page.click_text("SQL")
    page.until("document.querySelector('.editor textarea').value.includes('time_bucket')", "the query is translated")

    page.click_text("Tokens")
    fill(page, "New token", name="boiler")
    page.click('[aria-label="write home"]')
    assert statement(page, "New token") == 'CREATE TOKEN "boiler" GRANT WRITE ON "home"'
    page.click_text("Create token")
    command = page.until("document.querySelector('[aria-label^=\"A command\"]').textContent")
    subprocess.run(["sh", "-c", f"{command} --fail --silent --noproxy '*'"], check=True)
    assert guarded.rows("SELECT temperature FROM climate", db="home", **ROOT)[0][1] == 12.5


def test_a_changed_option_discards_the_preview(guarded, page, tmp_path):
    guarded.query("CREATE DATABASE d WITH DURATION 7300d", **ROOT)
    (points := tmp_path / "-p.lp").write_text("m v=1 1700000000\n")
    page.click_text("Add data")
    page.attach("[type=file]", points)
    page.wait_text("January 1970")
    assert "All of these points will be rejected" in page.text()
    fill(page, "Upload a file", **{"-measurement": "other"})
    assert "would be stored" not in page.text()
    fill(page, "Upload a file", **{"-measurement": ""})
    page.click_text("Preview")
    page.click_text("Use -precision s")
    page.wait_text("Time range: 2023-11-14")
    assert "will be rejected" not in page.text()
    page.click_text("Import")
    page.wait_text("1 point stored")
    assert guarded.rows("SELECT v FROM m", db="d", epoch="s", **ROOT) == [[1_700_000_000, 1]]


def test_an_ambiguous_file_offers_every_reading(guarded, page, tmp_path):
    guarded.query("CREATE DATABASE d", **ROOT)
    (table := tmp_path / "meter.csv").write_text("date;kwh\n01.01.2024;1.234\n13.01.2024;987\n")
    page.click_text("Add data")
    page.attach("[type=file]", table)
    page.until("[...document.querySelectorAll('button')].some(one => one.innerText === 'Use -decimal point')")
    page.click_text("Use -decimal comma")
    page.wait_text("kwh=1234")


def test_names_stay_text_in_the_page_and_in_statements(guarded, page):
    guarded.query("CREATE DATABASE kept", **ROOT)
    database = HOSTILE
    fill(page, "New database", database="kept")
    page.click_text("Create database")
    page.wait_text("already exists")
    fill(page, "New database", database=database)
    page.click_text("Create database")
    page.wait_text("Write a point")
    fill(page, "Write a point", measurement=f"m, {HOSTILE}", tags="a b=c d, e=<i>", field=f"f={HOSTILE}")
    page.choose("[name=type]", "string")
    fill(page, "Write a point", value=f"\\{HOSTILE}\\")
    page.click_text("Write point")
    page.wait_text("The point was stored.")
    (series,) = guarded.query("SELECT * FROM /.*/ GROUP BY *", db=database, **ROOT)["results"][0]["series"]
    assert (series["name"], series["tags"]) == (f"m, {HOSTILE}", {"a b": "c d", "e": "<i>"})
    assert (series["columns"][1], series["values"][0][1]) == (f"f={HOSTILE}", f"\\{HOSTILE}\\")

    user, password = f"{HOSTILE}\x1b\u202e\\", "pass'; DROP DATABASE kept; --\\"
    page.click_text("Show the chart")
    page.wait_text("1 row")

    guarded.query("CREATE USER zoe WITH PASSWORD 'her word'", **ROOT)
    page.click_text("Users")
    fill(page, "New user", user=user, password=password)
    assert "pass'" not in page.text() and "\\x1b\\u202e" in statement(page, "New user")
    page.click_text("Create user")
    page.wait_text("has no access until")
    for access, statuses in (
        ("WRITE", [204, 403]),
        ("READ", [403, 200]),
        ("ALL PRIVILEGES", [204, 200]),
        ("", [403] * 2),
    ):
        page.choose("[name=database]", database)
        page.choose("[name=access]", access)
        page.click_text("Set access")
        page.wait_text("The access was changed.")
        login = {"db": database, "u": user, "p": password}
        assert [
            guarded.write("m v=1", **login).status,
            guarded.get("/query", q="SELECT v FROM m", **login).status,
        ] == statuses
    assert guarded.rows("SHOW GRANTS FOR zoe", **ROOT) == []
    page.click("[aria-label^='Remove <']")
    page.click_text("Remove the user")
    wait_until(lambda: guarded.rows("SHOW USERS", **ROOT) == [["root", True], ["zoe", False]], "the user is removed")
    assert ["kept"] in guarded.rows("SHOW DATABASES", **ROOT) and not page.js("document.querySelector('main b')")

    page.choose("[name=holder]", "root")
    fill(page, "New password", password="another word")
    page.click_text("Set password")
    page.wait_text("The password was changed.")
    page.click_text("Tokens")
    page.wait_text("There are no tokens.")
    assert guarded.get("/query", q="SHOW USERS", u="root", p="another word").status == 200


def test_a_setting_that_deletes_data_shows_how_much_and_asks(cluster, page):
    node = cluster.add().start()
    node.query("CREATE DATABASE d")
    now_s = int(time.time())
    node.write("\n".join(f"m v={day} {now_s - day * DAY_S}" for day in (0, 100, 200)), db="d", precision="s")

    def policy():
        (series,) = node.query("SHOW RETENTION POLICIES ON d")["results"][0]["series"]
        return dict(zip(series["columns"], series["values"][0], strict=True))

    def change(form, preview, answer="Apply"):
        page.click_text(f"Change {form.lower()}")
        if preview:
            page.wait_text(preview)
            assert page.js("document.activeElement.textContent") == "Cancel"
            page.click_text(answer)
        page.until(f"!document.querySelector(\"[aria-label='{form}'] fieldset\").disabled")

    page.open(node.url("/"))
    page.click("[aria-label='Settings of d']")
    page.wait_text("Size limit")
    page.choose("[name='Retention unit']", "d")
    change("Retention", "(2 shard groups)", "Cancel")
    assert policy()["duration"] == "0s"

    page.choose("[name='Age unit']", "d")
    change("Downsampling", "Replaces the raw points")
    assert (policy()["downsampleTo"], policy()["downsampleAfter"]) == ("1h0m0s", "720h0m0s")
    page.choose("[name='Age unit']", "")
    change("Downsampling", "")
    page.choose("[name='size unit']", "GB")
    change("Size limit", "No stored points are affected yet.")
    assert (policy()["downsampleTo"], policy()["maxSize"]) == ("", "10GB")

    fill(page, "Retention", Retention="3")
    change("Retention", "(2 shard groups)")
    assert (policy()["duration"], policy()["shardGroupDuration"]) == ("72h0m0s", "24h0m0s")
    page.open(node.url("/?again#settings?db=d"))
    page.wait_text('ON "d" DURATION 3d')
    assert statement(page, "Size limit").endswith("MAX SIZE 10GB")

    page.choose("[name='Retention unit']", "")
    change("Retention", "")
    assert (policy()["duration"], policy()["shardGroupDuration"]) == ("0s", "168h0m0s")

    page.open(node.url("/#explore?db=d&q=ALTER+RETENTION+POLICY+autogen+ON+d+DURATION+30d"))
    page.click_text("Run")
    page.wait_text("(2 shard groups)")


@pytest.fixture(scope="module")
def readings(open_daemon):
    open_daemon.query("CREATE DATABASE aggregates")
    lines = [f"m,host=a v={value} {START_S + 60 * at}" for at, value in enumerate((1, 2, 6), 1)]
    assert (
        open_daemon.write("\n".join([*lines, f"m,host=b v=50 {START_S + 9}"]), db="aggregates", precision="s").status
        == 204
    )
    return open_daemon


@pytest.mark.parametrize("language", ["influxql", "sql", "promql", "flux"])
def test_the_aggregate_of_a_chart_is_chosen_from_a_list(readings, page, language):
    def legend(value):
        entries = "[...document.querySelectorAll('.legend .value')].map(one => one.innerText)"
        page.until(f"{entries}.join() === {json.dumps(str(value))}", f"the legend shows {value}")

    page.open(readings.url(f"/#explore?db=aggregates&{WEEK}&lang={language}"))
    for name in ("m", "host\ntag", "a"):
        page.click_text(name)
    for name, value in AGGREGATES.items():
        page.choose("[name=aggregate]", name)
        legend(value)
    page.js("location.reload()")
    page.until("document.querySelector('[name=aggregate]').value === 'count'")
    if language != "promql":  # The steps of a week miss these points.
        page.choose("[name=aggregate]", "")
        legend(6)


@pytest.mark.parametrize("query", ["SELECT avg(v) FROM m WHERE host = 'b'", 'SELECT v FROM m WHERE host = "b"'])
def test_explore_corrects_common_mistakes(readings, page, query):
    page.open(readings.url("/#explore?db=aggregates&as=table"))
    page.click(".editor textarea")
    page.write(query)
    page.click_text("Run")
    page.click_text("Run this query")
    page.until("document.querySelector('.answer td.number').innerText === '50'")


def test_a_phone_shows_the_chart_on_the_first_screen(readings, page):
    page.resize(360, 640)
    try:
        page.open(readings.url(f"/#explore?db=aggregates&{WEEK}"))
        page.click_text("m")
        page.wait_text("4 points")
        page.js("scrollTo(0, 0)")
        assert page.js("document.querySelector('.answer canvas').getBoundingClientRect().top") < 320
        for view, text in (
            ("", "New database"),
            ("add", "Upload"),
            ("settings?db=aggregates", "Size"),
            ("users", "New user"),
        ):
            page.open(readings.url(f"/#{view}"))
            page.wait_text(text)
            assert page.js("document.documentElement.scrollWidth") == 360, view
    finally:
        page.resize(1280, 800)

"""One marked value goes through every client, language and protocol, and is then searched for in every record."""

import contextlib
import json

import dsdb
import pytest

from dsdb_cli.shell.history import history_entry
from tests.live.daemons import wait_until
from tests.live.preloaded import run_cli
from tests.rules.http.test_secrets import BOUND_SQL, MARK, PASSWORDS, leaks, prepare, send_influxql, send_sql

pytestmark = pytest.mark.slow


def use_web_ui(page, node):
    """Run every statement, and return all that the browser has kept."""
    page.open(f"{node.url('/')}#explore?db=d&lang=influxql")
    page.js(f"localStorage.setItem('dsdb.queries', {json.dumps(json.dumps([*PASSWORDS, 'SHOW USERS']))})")
    kept = []
    for text in PASSWORDS:
        before = node.log.count("POST /query")
        page.click("textarea")
        page.js("document.querySelector('textarea').value = ''")
        page.write(text)
        page.click_text("Run")
        wait_until(lambda before=before: node.log.count("POST /query") > before, "the statement was sent")
        page.until("!document.querySelector('.answer[aria-busy]')")
        kept.append(page.js("location.href"))
        assert "Copy link" not in page.text() and "curl -G" not in page.js("document.body.textContent")
    kept += [entry["url"] for entry in page.command("Page.getNavigationHistory")["entries"]]
    kept += page.js("performance.getEntriesByType('resource').map((entry) => entry.name)")
    kept.append(page.js("JSON.stringify([localStorage, sessionStorage])"))
    assert "SHOW USERS" in kept[-1]
    # An earlier release may have left such a URL in the browser's history.
    page.js(f"location.hash = {json.dumps(f'#explore?db=d&q={PASSWORDS[1]}')}")
    page.until(f"!location.href.includes('{MARK}')")
    return kept


def use_programs(node):
    """Use the shell and the Python client, and return the shell's history."""
    login = "-host", node.address, "-username", "grafana", "-password", MARK
    run_cli(*login, stdin="\n".join([*PASSWORDS, f"sql {PASSWORDS[-1]}"]))
    with dsdb.connect(f"http://grafana:{MARK}@{node.address}/d") as client:
        client.sql(BOUND_SQL[0], MARK)
        with contextlib.suppress(dsdb.Error):
            client.influxql("DELETE FROM visit WHERE customer = $who", who=MARK)
    with pytest.raises(ValueError, match="invalid node address") as invalid:
        dsdb.connect(f"http://grafana:{MARK}/x@{node.address}")
    return [str(invalid.value), *filter(None, map(history_entry, PASSWORDS))]


def test_marked_value_stays_where_it_was_typed(cluster, page):
    node = prepare(cluster)
    kept = use_web_ui(page, node) + use_programs(node)
    page.open("about:blank")
    # The access log has every URL, with a placeholder for any secret.
    assert [line for line in node.log.splitlines() if "HTTP/1.1" in line and "REDACTED" in line] == []
    send_influxql(node)
    send_sql(node)
    assert [text for text in kept if MARK in text] + leaks(node) == []

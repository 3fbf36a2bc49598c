"""With authentication enabled, the web UI requires a login and has that user's privileges."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.live.daemons import Daemon

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.helpers.browser import Page

pytestmark = pytest.mark.slow

ROOT = {"u": "root", "p": "rootword"}
READER = ("Jürgen", "le se:r")


@pytest.fixture(scope="module")
def daemon(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    made = Daemon(tmp_path_factory.mktemp("login"), settings={"http": ["auth-enabled = true"]}).start()
    try:
        made.query("CREATE USER root WITH PASSWORD 'rootword' WITH ALL PRIVILEGES")
        name, password = READER
        made.query("CREATE DATABASE seen; CREATE DATABASE hidden", **ROOT)
        made.query(f'CREATE USER "{name}" WITH PASSWORD \'{password}\'; GRANT READ ON seen TO "{name}"', **ROOT)
        for database in ("seen", "hidden"):
            assert made.write("m v=1", db=database, **ROOT).status == 204
        yield made
    finally:
        made.kill()


def log_in(page: Page, name: str, password: str) -> None:
    page.click("dialog [name=user]")
    page.write(name)
    page.press("Tab")
    page.write(password)
    page.press("Enter")


def test_user_sees_only_readable_databases(daemon: Daemon, page: Page) -> None:
    page.open(daemon.url("/#explore"))
    log_in(page, READER[0], "wrong")
    page.wait_text("authorization failed")
    log_in(page, *READER)
    page.click_text("m")
    page.wait_text("1 point · 1 series")
    assert "hidden" not in page.text()
    page.open(daemon.url("/?again#explore?db=hidden&q=select+*+from+hidden..m"))
    page.wait_text("not authorized")
    page.click_text("Log out")
    page.until("document.querySelector('dialog[open]')", "the login dialog is shown")


def test_late_rejection_does_not_ask_for_the_login_again(daemon: Daemon, page: Page) -> None:
    hold_rejection = """{
      const plain = fetch;
      const login = new Promise((resolve) => document.addEventListener("login", resolve));
      window.fetch = async (path, options) => {
        const response = await plain(path, options);
        if (response.status === 401 && path.startsWith("sql")) {
          window.isHeld = true;
          await login;
          await new Promise((resolve) => setTimeout(resolve));
        }
        return response;
      };
    }"""
    script = page.command("Page.addScriptToEvaluateOnNewDocument", source=hold_rejection)
    page.open(daemon.url("/#explore?db=seen&lang=sql&q=SELECT+time,v+FROM+m"))
    page.command("Page.removeScriptToEvaluateOnNewDocument", **script)  # Later tests reuse the tab.
    page.until("window.isHeld", "the query has been rejected")
    log_in(page, *READER)
    page.wait_text("1 series")
    assert page.js("document.querySelectorAll('dialog').length") == 0


@pytest.mark.parametrize("query", ["lang=promql&q=m_v", "lang=sql&q=SELECT+time,v+FROM+m"], ids=["promql", "sql"])
def test_sql_and_promql_run_with_privileges_of_user(daemon: Daemon, page: Page, query: str) -> None:
    page.open(daemon.url(f"/#explore?db=seen&{query}"))
    log_in(page, *READER)
    page.wait_text("1 series")
    page.open(daemon.url(f"/?again#explore?db=hidden&{query}"))
    page.until("document.querySelector('.answer .error').innerText.includes('hidden')", "access is denied")

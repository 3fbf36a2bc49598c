"""An administrator manages API tokens in the web UI, and a token can log in to it."""

import pytest

from tests.live.daemons import Daemon, wait_until
from tests.live.http.page.test_login import ROOT, log_in

pytestmark = pytest.mark.slow


@pytest.fixture
def daemon(tmp_path):
    made = Daemon(tmp_path, settings={"http": ["auth-enabled = true"]}).start()
    try:
        made.query("CREATE USER root WITH PASSWORD 'rootword' WITH ALL PRIVILEGES")
        made.query("CREATE DATABASE cellar; CREATE DATABASE hidden", **ROOT)
        yield made
    finally:
        made.kill()


def test_a_token_is_created_shown_once_disabled_and_revoked(daemon, page):
    page.open(daemon.url("/#tokens"))
    log_in(page, ROOT["u"], ROOT["p"])
    page.wait_text("There are no tokens.")
    page.click("[name=name]")
    page.write("boiler")
    page.click_text("Create token")
    page.wait_text("The token has no privileges.")
    page.click('[aria-label="write cellar/autogen"]')
    page.click_text("Create token")
    value = page.until("document.querySelector('.snippet pre')?.textContent")
    assert [daemon.write("m v=1", db=name, p=value).status for name in ("cellar", "hidden")] == [204, 403]
    assert value not in page.js("JSON.stringify([location.href, {...localStorage}, {...sessionStorage}])")
    page.open(daemon.url("/?again#tokens"))
    page.wait_text("WRITE ON cellar.autogen")
    assert value not in page.text()
    for label, status in (("Disable", 401), ("Enable", 204)):
        page.click_text(label)
        wait_until(lambda status=status: daemon.write("m v=1", db="cellar", p=value).status == status, label)
    page.wait_text("active")
    page.click_text("Revoke")
    page.click_text("Permanently revoke")
    page.wait_text("There are no tokens.")
    assert daemon.write("m v=1", db="cellar", p=value).status == 401


def test_a_token_logs_in_with_its_own_privileges(daemon, page):
    ((_, value),) = daemon.rows("CREATE TOKEN viewer GRANT READ ON cellar.autogen", **ROOT)
    assert daemon.write("m v=1", db="cellar", **ROOT).status == 204
    page.open(daemon.url("/"))
    log_in(page, "root", value)
    page.wait_text("cellar")
    assert "hidden" not in page.text() and "not authorized" not in page.text()
    page.click_text("Tokens")
    page.wait_text("Only an administrator can manage tokens.")

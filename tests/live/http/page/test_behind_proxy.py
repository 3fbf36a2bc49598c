"""The web UI behind a proxy that rewrites the Host header."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.helpers.browser import LOOPBACK_NAME
from tests.live.daemons import request, wait_until
from tests.live.http.page.ingress import FRAME, ingress, log_in_to_frame
from tests.live.http.proxies import bare_nginx, nginx

if TYPE_CHECKING:
    from pathlib import Path

    from tests.helpers.browser import Page
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow


def test_web_ui_can_make_changes_but_other_sites_cannot(cluster: Cluster, page: Page, tmp_path: Path) -> None:
    node = cluster.add().start()
    with nginx(tmp_path, bare_nginx(node)) as proxy:
        page.open(f"http://{LOOPBACK_NAME}:{proxy.http_port}/#explore?q=CREATE+DATABASE+made")
        page.wait_text("This query makes changes")
        page.click_text("Run")
        wait_until(lambda: ["made"] in node.rows("SHOW DATABASES"), "the database is created")

        drop, other_site = proxy.url("/query", q="DROP DATABASE made"), {"Origin": "http://other.example"}
        assert request("POST", drop, headers=other_site).status == 403
        preflight = request("OPTIONS", drop, headers=other_site | {"Access-Control-Request-Headers": "x-dsdb-page"})
        assert "x-dsdb-page" not in preflight.headers["Access-Control-Allow-Headers"].lower()


@pytest.mark.parametrize("is_allowed", [True, False])
def test_web_ui_works_in_an_ingress_frame_only_if_that_is_configured(
    cluster: Cluster, page: Page, tmp_path: Path, is_allowed: bool
) -> None:
    environ = {"DSDB_HTTP_AUTH_ENABLED": "true", "DSDB_ADMIN_PASSWORD": "a test password"}
    node = cluster.add(environ=environ, settings={"http": ['frame-ancestors = ["self"]'] * is_allowed}).start()
    with nginx(tmp_path, ingress(node.address)) as proxy:
        page.open(f"http://{LOOPBACK_NAME}:{proxy.http_port}/")
        if not is_allowed:
            assert page.js(f"{FRAME} === null")
            assert (
                "frame-ancestors 'none'" in wait_until(lambda: page.js("1") and page.problems, "it is reported").pop()
            )
            return
        log_in_to_frame(page, "admin", "a test password")
        page.until(f"{FRAME}.body.innerText.includes('url: http://{node.address}/prometheus/')")
        page.js(f"{FRAME}.location.hash = 'explore?q=CREATE+DATABASE+made'")
        page.until(f"{FRAME}.body.innerText.includes('This query makes changes')")
        page.js(f"[...{FRAME}.querySelectorAll('button')].find((one) => one.innerText.startsWith('Run')).click()")
        wait_until(lambda: ["made"] in node.rows("SHOW DATABASES", u="admin", p="a test password"), "it is created")

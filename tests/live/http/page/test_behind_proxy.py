"""The web UI behind a proxy that rewrites the Host header."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.helpers.browser import LOOPBACK_NAME
from tests.live.daemons import request, wait_until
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

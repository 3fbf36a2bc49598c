"""The web UI's instructions for adding a node."""

import json

import pytest

from tests.helpers.browser import Page
from tests.live.daemons import Daemon

pytestmark = pytest.mark.slow


def test_only_a_closed_cluster_needs_an_invitation(page: Page, open_daemon: Daemon) -> None:
    page.open(open_daemon.url("/"))
    member = {"meta_id": 1, "state": "up", "host": "db1", "meta_http_addr": "db1:8091"}
    for is_open, flags in ((True, "-join db1:8091"), (False, "-join db1:8091 -invitation …")):
        watch = json.dumps({"status": {"nodes": [member], "open_join": is_open}})
        text = page.js(f"import('./page/cluster/orders/joining.js').then((one) => one.joining({watch})[0].textContent)")
        assert f'DSDB_OPTS="{flags}"' in text and "false" not in text

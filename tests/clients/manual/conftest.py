"""Fixtures for ``make clients``: a node with authentication behind a recording proxy, and a browser."""

import contextlib
import os
import re
from dataclasses import dataclass

import pytest

from tests.clients import recording
from tests.clients.manual import snippets
from tests.clients.manual.processes import program
from tests.helpers.browser import Browser
from tests.live.daemons import Cluster, Daemon, free_port
from tests.live.http.page.test_login import ROOT, log_in


@dataclass
class Site:
    """A node with an administrator and the manual's user ``ann``. Clients connect to ``address``, the proxy."""

    node: Daemon
    proxy: Daemon
    exchanges: list

    @property
    def address(self):
        return self.proxy.address

    def rows(self, statement, database="", *, is_recorded=True):
        """Run a statement as the administrator. A replay must return the same rows, unless this is only a poll."""
        return (self.proxy if is_recorded else self.node).rows(statement, db=database, epoch="ns", **ROOT)

    def has_points(self, measurement, database):
        return bool(self.rows(f'SELECT * FROM "{measurement}" LIMIT 1', database, is_recorded=False))

    def create(self, database, privilege="WRITE"):
        self.rows(f"CREATE DATABASE {database}; GRANT {privilege} ON {database} TO ann")


@pytest.fixture
def cluster(tmp_path):
    with contextlib.closing(Cluster(tmp_path)) as made:
        yield made


@pytest.fixture
def site(tmp_path):
    settings = {"http": ["auth-enabled = true"], "sql": ['pgsql-dialect = "postgresql"']}
    node = Daemon(tmp_path / "node", settings=settings, pgsql_port=free_port())
    with contextlib.ExitStack() as stack:
        stack.callback(node.kill)
        recorder = stack.enter_context(recording.Recorder(node.start().address))
        made = Site(node, Daemon(tmp_path, http_port=recorder.server_port), recorder.exchanges)
        made.proxy.rows(f"CREATE USER root WITH PASSWORD '{ROOT['p']}' WITH ALL PRIVILEGES")
        made.rows("CREATE USER ann WITH PASSWORD 'secret'")
        yield made
        assert "Traceback" not in node.log


@pytest.fixture
def save_recording(request, site):
    """A function that a test calls last. With RECORD set, it saves the site's requests under the test's name."""
    name = f"{request.path.stem.removeprefix('check_')} {request.node.name.removeprefix('test_')}"
    return lambda: os.environ.get("RECORD") and recording.save(re.sub(r"\W+", "-", name).strip("-"), site.exchanges)


@pytest.fixture
def browser():
    program("chromium")
    with contextlib.closing(Browser()) as made:
        yield made


@pytest.fixture
def snippet(request, site):
    """A function that returns a block of the manual or, for the page ``card``, a snippet of the Connect card."""

    def find(page, text, database=""):
        if page != "card":
            return snippets.block(page, text, site.address)
        site.rows("GRANT ALL PRIVILEGES TO ann", is_recorded=False)
        tab = request.getfixturevalue("browser").new_page()
        tab.open(site.node.url("/"))
        log_in(tab, "ann", "secret")
        tab.until("!document.querySelector('.connect').hidden")
        # A click could miss, because the sections above the card are still loading.
        tab.js("document.querySelector('.connect input').focus()")
        tab.write(database)
        found = snippets.card(tab, text).replace(site.node.address, site.address)
        tab.close()
        site.rows("REVOKE ALL PRIVILEGES FROM ann", is_recorded=False)
        return found

    return find

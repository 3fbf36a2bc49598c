"""A new user's first visit to the web UI of an empty node."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from tests.helpers.browser import Page
    from tests.live.daemons import Cluster

pytestmark = pytest.mark.slow
NAME = "<img src=x onerror=document.title='run'>"


def test_empty_node_offers_to_write_sample_data(cluster: Cluster, page: Page) -> None:
    node = cluster.add().start()
    page.open(node.url("/"))
    page.wait_text("Write the first point")
    assert node.address in page.text()
    page.click_text("Write sample data")
    page.until("location.hash.startsWith('#explore?db=sample&q=')", "the sample data is shown")
    assert node.rows("SELECT count(temperature) FROM weather GROUP BY place", db="sample")[0][1] == 361
    page.click_text("Start")
    page.until("document.querySelector('.databases a').innerText === 'sample'", "the database is listed")
    assert "Write the first point" not in page.text()


def test_first_write_appears_and_names_are_escaped(cluster: Cluster, page: Page) -> None:
    node = cluster.add().start()
    page.open(node.url("/"))
    page.wait_text("Write the first point")
    node.query(f'CREATE DATABASE "{NAME}"')
    assert node.write("m v=1", db=NAME).status == 204
    page.wait_text(NAME)
    page.until("!document.body.innerText.includes('Write the first point')", "the prompt is hidden")
    page.click_text(NAME)
    page.until(f"new URLSearchParams(location.hash.split('?')[1]).get('db') === {NAME!r}", "its data is shown")
    assert page.js("document.title") != "run"


def test_first_administrator_is_created_in_web_ui(cluster: Cluster, page: Page) -> None:
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    page.open(node.url("/"))
    page.wait_text("Create the first administrator")
    page.click("input[name=password]")
    page.write("it's \\ secret")
    page.click_text("Create")
    page.wait_text("Write the first point")
    assert "-u admin" in page.text()
    node.query("CREATE USER ann WITH PASSWORD 'annword'", u="admin", p="it's \\ secret")
    page.click_text("Log out")
    page.click("dialog input[name=user]")
    page.write("ann")
    page.click("dialog input[name=password]")
    page.write("annword")
    page.press("Enter")
    page.wait_text("Your user may not create databases.")


def test_missing_compiled_modules_are_shown(cluster: Cluster, page: Page, tmp_path) -> None:
    (tmp_path / "sitecustomize.py").write_text('import sys\nsys.modules["dsdbd.promql.compiled"] = None\n')
    node = cluster.add(environ={"PYTHONPATH": str(tmp_path), "REQUIRE_COMPILED_MODULES": ""}).start()
    page.open(node.url("/"))
    page.wait_text("compiled modules are missing")

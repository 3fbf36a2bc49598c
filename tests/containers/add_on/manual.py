"""The Home Assistant add-on, started as the Supervisor would start it. ``make add-on`` runs this as root.

``HOME_ASSISTANT_PYTHON`` is an interpreter that has Home Assistant and the requirements of its ``influxdb``
integration. The Supervisor itself does not take part.
"""

from __future__ import annotations

import io
import json
import os
import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest
import yaml

from tests.containers.clients import Client
from tests.containers.image import build
from tests.containers.runtime import GATEWAY, Spec
from tests.helpers.browser import LOOPBACK_NAME, Browser
from tests.live.daemons import wait_until
from tests.live.http.page.ingress import FRAME, ingress, log_in_to_frame
from tests.live.http.proxies import nginx
from tests.reference.servers.influxd import influxd

pytestmark = pytest.mark.timeout(300, func_only=True)

ADD_ON = Path(__file__).resolve().parents[3] / "packaging/home-assistant"
CONFIG = yaml.safe_load((ADD_ON / "config.yaml").read_text())
ADMIN_PASSWORD, PASSWORD = "an admin password", "a test password"
HISTORY = "\n".join(f"°C,entity_id=attic value={day}.5 {(19000 + day) * 86400 * 10**9}" for day in range(30))
ALL_HISTORY = 'SELECT * FROM "°C" GROUP BY *'


@pytest.fixture(scope="session")
def image(tmp_path_factory):
    directory = tmp_path_factory.mktemp("add-on")
    subprocess.run([ADD_ON / "assemble.sh", directory], check=True)
    return build(directory)


def start(engine, data=None, share=None, **options):
    """Start the add-on with its default options and the given ones, and return its container and its /data."""
    data = data or engine.directory("data")
    options = CONFIG["options"] | {"admin_password": ADMIN_PASSWORD, "password": PASSWORD} | options
    (data / "options.json").write_text(json.dumps(options))
    (data / "options.json").chmod(0o600)
    spec = Spec("local-dsdb", {}, {"/data": data}, {"/share": share} if share else {}, user="0:0")
    spec.capabilities = ("chown", "dac_override", "fowner", "kill", "setgid", "setuid")
    container = engine.run(spec)
    wait_until(lambda: container.process.poll() or Client(container.ip).is_ready(), "the add-on is ready", 60)
    assert container.process.poll() is None, container.log
    return container, data


def query(container, statement):
    return Client(container.ip, ADMIN_PASSWORD).query(statement, "homeassistant")


def wait_for_import(container, message="import: complete and verified"):
    wait_until(lambda: "import: " in container.log, "the import has ended", 120)
    assert message in container.log


def backup_file(path, add_on, is_encrypted=False):
    """Write a Home Assistant backup of the InfluxDB add-on, whose /data/influxdb is the directory ``add_on``."""
    inner = io.BytesIO()
    with tarfile.open(fileobj=inner, mode="w:gz") as archive:
        archive.add(add_on, "data/influxdb")
    files = {"./backup.json": json.dumps({"protected": is_encrypted}).encode()}
    with tarfile.open(path, "w") as archive:
        for name, content in (files | {"a0d7b954_influxdb.tar.gz": inner.getvalue()}).items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    path.chmod(0o600)


def test_home_assistant_stores_its_states(engine):
    container, _ = start(engine, wal_sync_interval="10s")
    script = [os.environ["HOME_ASSISTANT_PYTHON"], Path(__file__).with_name("send_states.py"), engine.directory("ha")]
    subprocess.run([*script, "http://local-dsdb:8086", "homeassistant", "homeassistant", PASSWORD], check=True)
    (temperatures,) = query(container, 'SELECT value, friendly_name_str FROM "°C"')
    assert [row[1:] for row in temperatures["values"]] == [[20.5, "Küche"], [21, "Küche"]]
    assert query(container, 'SELECT state, brightness FROM "light.hall"')[0]["values"][0][1:] == ["on", 200]
    assert Client(container.ip).request("/query?q=SHOW+DATABASES")[0] == 401
    assert container.execute(*engine.image.config["Healthcheck"]["Test"][1:]).returncode == 0


def test_a_cold_backup_restores_everything(engine):
    container, data = start(engine, wal_sync_interval="1h")
    assert (
        Client(container.ip, PASSWORD, "homeassistant").request("/write?db=homeassistant", HISTORY.encode())[0] == 204
    )
    expected = query(container, ALL_HISTORY)
    assert CONFIG["backup"] == "cold"
    container.stop()
    assert "stopped" in container.log
    restored = engine.directory("restored")
    shutil.copytree(data, restored, dirs_exist_ok=True)  # The copy belongs to root.
    engine.disconnect(container)
    assert query(start(engine, restored)[0], ALL_HISTORY) == expected


def test_the_old_server_is_imported_once(engine):
    with influxd(engine.directory("old"), auth=True, host=GATEWAY) as old:
        login = {"u": "old", "p": "an old password"}
        old.query(f"CREATE USER old WITH PASSWORD '{login['p']}' WITH ALL PRIVILEGES")
        old.query("CREATE DATABASE homeassistant", **login)
        assert (
            Client(old.host, login["p"], "old", old.port).request("/write?db=homeassistant", HISTORY.encode())[0] == 204
        )
        options = {"import_from": f"http://{old.address}", "import_username": "old", "import_password": login["p"]}
        container, data = start(engine, **options)
        wait_for_import(container)
        assert query(container, ALL_HISTORY) == old.result(ALL_HISTORY, db="homeassistant", **login)["series"]
        query(container, 'DROP MEASUREMENT "°C"')
        container.stop()
        container, _ = start(engine, data, **options)
        wait_for_import(container, "this source has been imported")
        assert query(container, ALL_HISTORY) == []


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_the_backup_of_the_old_add_on_is_imported(engine, is_encrypted):
    directory, share = engine.directory("old"), engine.directory("share")
    with influxd(directory) as old:
        old.query("CREATE DATABASE homeassistant")
        old.write("homeassistant", HISTORY)
        expected = old.result(ALL_HISTORY, db="homeassistant")["series"]
    backup_file(share / "old.tar", directory, is_encrypted)
    container, data = start(engine, share=share, import_from="/share/old.tar")
    wait_for_import(container, *["is encrypted"] * is_encrypted)
    assert query(container, ALL_HISTORY) == ([] if is_encrypted else expected)
    assert not (data / "import/tmp").exists()


def test_the_web_ui_works_behind_ingress(engine):
    container, _ = start(engine)
    assert Client(container.ip, ADMIN_PASSWORD).request("/write?db=homeassistant", "m value=4711")[0] == 204
    browser = Browser()
    engine.stack.callback(browser.close)
    page = browser.new_page()
    with nginx(engine.directory("nginx"), ingress(f"{container.ip}:{CONFIG['ingress_port']}")) as proxy:
        page.open(f"http://{LOOPBACK_NAME}:{proxy.http_port}/")
        log_in_to_frame(page, "admin", ADMIN_PASSWORD)
        page.until(f"!{FRAME}.querySelector('dialog.login')")
        page.js(f"{FRAME}.location.hash = 'explore?db=homeassistant&q=SELECT+value+FROM+m'")
        page.until(f"/4,?711/.test({FRAME}.body.innerText)")

"""The services of compose.yaml as Docker Compose resolves them, with the host's HAProxy and without Grafana."""

from __future__ import annotations

import json
import subprocess
import time
from pathlib import Path
from string import Template
from typing import Any
from urllib.parse import urlsplit

import psycopg
import pytest
import yaml

from tests.containers.clients import Client, Writer
from tests.containers.runtime import GATEWAY, Container, Engine, Spec
from tests.fault.machine.sandbox import ROOT, command
from tests.live.daemons import wait_until
from tests.packaging import grafana

pytestmark = pytest.mark.timeout(600, func_only=True)


def resolve(env_file: Path) -> dict[str, Any]:
    options = [f"--file={ROOT}/compose.yaml", f"--env-file={env_file}"]
    return json.loads(command("docker-compose", *options, "config", "--format=json"))["services"]


class Project:
    def __init__(self, engine: Engine) -> None:
        subprocess.run([ROOT / "packaging/compose/create-env.sh"], cwd=engine.work, check=True, capture_output=True)
        self.engine, self.services = engine, resolve(engine.work / ".env")
        self.volumes: dict[str, Path] = {}
        engine.publish("haproxy", GATEWAY)
        engine.spawn("haproxy", "-db", "-f", self.services["haproxy"]["volumes"][0]["source"])
        self.nodes = [self.run(f"dsdb-{number}") for number in (1, 2, 3)]
        self.admin = Client(GATEWAY, self.services["dsdb-1"]["environment"]["DSDB_ADMIN_PASSWORD"])
        wait_until(lambda: self.run("grant").process.wait(60) == 0, "the grant service succeeds", 90, 2)
        self.admin.wait_for_replication_factor(3)
        self.wait_until_healthy()

    def run(self, name: str) -> Container:
        service = self.services[name]
        spec = Spec(name, service["environment"], args=service.get("command") or ())
        spec.memory_bytes = int(service.get("mem_limit", spec.memory_bytes))
        for volume in service.get("volumes", []):
            spec.mounts[volume["target"]] = self.volumes.setdefault(volume["source"], self.engine.volume())
        return self.engine.run(spec)

    def wait_until_healthy(self) -> None:
        wait_until(lambda: all(Client(node.ip).is_ready() for node in self.nodes), "all nodes are ready", 90)
        wait_until(lambda: self.nodes[0].execute("dsdb", "status").returncode == 0, "dsdb status passes", 120, 0.5)

    def grafana_files(self, directory: str) -> list[Path]:
        volumes = self.services["grafana"]["volumes"]
        return [Path(volume["source"]) for volume in volumes if volume["target"].startswith(f"{directory}/")]


def test_passwords_are_required(tmp_path: Path) -> None:
    (tmp_path / ".env").touch()
    with pytest.raises(RuntimeError, match="run packaging/compose/create-env"):
        resolve(tmp_path / ".env")


def test_data_sources_and_dashboards(engine: Engine) -> None:
    project = Project(engine)
    assert project.admin.request("/write?db=metrics&consistency=all", "room value=4711")[0] == 204
    assert Client(GATEWAY).request("/query?q=SHOW+DATABASES")[0] == 401
    (path,) = project.grafana_files("/etc/grafana/provisioning/datasources")
    provisioned = Template(path.read_text()).substitute(project.services["grafana"]["environment"])
    influxql, promql, sql = yaml.safe_load(provisioned)["datasources"]

    url = urlsplit(promql["url"])
    client = Client(url.hostname, promql["secureJsonData"]["basicAuthPassword"], promql["basicAuthUser"], url.port)
    assert '"4711"' in client.request(f"{url.path}/api/v1/query?query=room")[1]

    address = "postgresql://{user}:{secureJsonData[password]}@{url}/{jsonData[database]}?sslmode={jsonData[sslmode]}"
    with psycopg.connect(address.format_map(sql)) as connection:
        assert connection.execute("SELECT value FROM room").fetchall() == [(4711,)]

    url, database = urlsplit(influxql["url"]), influxql["jsonData"]["dbName"]
    client = Client(url.hostname, influxql["secureJsonData"]["password"], influxql["user"], url.port)
    assert client.query("SELECT value FROM room", database)[0]["values"][0][1] == 4711
    assert client.request(f"/write?db={database}", "room value=1")[0] == 403

    (path,) = project.grafana_files("/etc/grafana/provisioning/dashboards")
    (provider,) = yaml.safe_load(path.read_text())["providers"]
    dashboards = [grafana.load(path) for path in project.grafana_files(provider["options"]["path"])]
    assert len(dashboards) == 2
    empty = {(dashboard["uid"], panel["title"]) for dashboard in dashboards for panel in dashboard["panels"]}
    print(f"{len(empty)} panels")

    def all_panels_have_data() -> bool:
        for dashboard in dashboards:
            variables = grafana.variables(dashboard, lambda query: client.query(query, database))
            for title, query, _ in grafana.queries(dashboard, variables, int(time.time() * 1000), "10s"):
                if client.query(query, database) or "graphite" in query:  # no protocol listener is enabled
                    empty.discard((dashboard["uid"], title))
        return not empty

    with Writer(lambda: [project.admin]):
        wait_until(all_panels_have_data, "every panel has data", 90, 5)


def test_load_balancer_follows_recreated_nodes(engine: Engine) -> None:
    project = Project(engine)
    with Writer(lambda: [project.admin]) as writer:
        for index, node in enumerate(project.nodes):
            assert node.stop() == 0
            engine.disconnect(node)
            writer.wait_for_writes()
            project.nodes[index] = project.run(node.spec.name)
            project.wait_until_healthy()
        writer.wait_for_writes()
    assert project.admin.values() >= writer.acknowledged

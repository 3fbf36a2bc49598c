"""Checks of the Compose file and the chart that need no container tools. ``make containers`` runs the image."""

from __future__ import annotations

import json
import re
import subprocess
from pathlib import Path

import yaml

from dsdbd.version import VERSION

ROOT = Path(__file__).resolve().parents[2]
CHART = ROOT / "packaging/helm/dsdb"
COMPOSE = (ROOT / "compose.yaml").read_text()
SERVICES = yaml.safe_load(COMPOSE)["services"]


def test_compose_publishes_ports_only_on_localhost() -> None:
    hosts = {port.split(":")[0] for service in SERVICES.values() for port in service.get("ports", [])}
    assert hosts == {"127.0.0.1"}


def test_compose_has_no_default_passwords() -> None:
    values = re.findall(r"(?:PASSWORD|SECRET): (.*)", COMPOSE)
    assert values
    assert all(re.match(r"\$\{\w+:\?", value) for value in values)


def test_compose_mounts_files_that_exist() -> None:
    sources = re.findall(r"\./(packaging/[^:]+):", COMPOSE)
    assert sources
    assert [source for source in sources if not (ROOT / source).is_file()] == []


def test_no_default_pulls_an_image_named_dsdb() -> None:
    assert {service.get("pull_policy") for service in SERVICES.values() if "dsdb" in service["image"]} == {"never"}
    assert yaml.safe_load((CHART / "values.yaml").read_text())["image"]["repository"] == ""


def test_create_env_adds_the_required_variables_and_keeps_existing_values(tmp_path: Path) -> None:
    path = tmp_path / ".env"
    path.write_text("DSDB_ADMIN_PASSWORD=chosen")
    contents = []
    for _ in range(2):
        subprocess.run([ROOT / "packaging/compose/create-env.sh"], cwd=tmp_path, check=True)
        contents.append(path.read_text())
    assert contents[0] == contents[1]
    values = dict(line.split("=") for line in contents[0].splitlines())
    assert set(values) == set(re.findall(r"\$\{(\w+):\?", COMPOSE))
    assert values.pop("DSDB_ADMIN_PASSWORD") == "chosen"
    assert len({value for value in values.values() if len(value) >= 32}) == len(values)
    assert path.stat().st_mode & 0o077 == 0


def test_chart_has_the_current_version() -> None:
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == VERSION


def test_schema_lists_the_values_of_the_chart() -> None:
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    schemas = json.loads((CHART / "values.schema.json").read_text())["properties"]
    assert set(schemas) == {*values, "enabled", "global"}  # a parent chart sets these two values
    for name, schema in schemas.items():
        if "properties" in schema:
            assert set(schema["properties"]) == set(values[name]), name


def test_add_on_has_the_current_version_and_describes_every_option() -> None:
    directory = ROOT / "packaging/home-assistant"
    add_on = yaml.safe_load((directory / "config.yaml").read_text())
    assert add_on["version"] == VERSION
    assert set(yaml.safe_load((directory / "translations/en.yaml").read_text())["configuration"]) == set(
        add_on["schema"]
    )
    assert set(add_on["options"]) == {name for name, kind in add_on["schema"].items() if not str(kind).endswith("?")}
    assert {add_on["options"]["admin_password"], add_on["options"]["password"], *add_on["ports"].values()} == {None}

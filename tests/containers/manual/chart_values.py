"""Renders the chart with the values that Helm users expect."""

from __future__ import annotations

import pytest

from tests.containers.release import CHART, IMAGE_OPTION, render
from tests.fault.machine.sandbox import command

DIGEST = "sha256:" + "ab" * 32


def container(*settings):
    return render(*settings)["StatefulSet/dsdb"]["spec"]["template"]["spec"]["containers"][0]


@pytest.mark.parametrize("tag", ["0", "7", "1.5", "20260101", "20260101120000", "v1"])
def test_tag_is_used_as_written(tmp_path, tag):
    assert container(f"image.tag={tag}")["image"] == f"localhost/dsdb:{tag}"
    values = tmp_path / "values.yaml"
    values.write_text(f"image: {{tag: {tag}}}")
    assert f'"localhost/dsdb:{tag}"' in command("helm", "template", CHART, IMAGE_OPTION, f"--values={values}")


def test_digest_takes_precedence():
    assert container("image.tag=1", f"image.digest={DIGEST}")["image"] == f"localhost/dsdb@{DIGEST}"


@pytest.mark.parametrize(("setting", "name"), [("fullnameOverride=tsdb", "tsdb"), ("nameOverride=x", "dsdb-x")])
def test_names_can_be_overridden(setting, name):
    objects = render(setting, "serviceMonitor.enabled=true")
    assert {key.partition("/")[2] for key in objects} == {name, f"{name}-headless"}
    assert objects[f"ConfigMap/{name}"]["data"]["join"].startswith(f"{name}-0.{name}-headless.")


def test_zero_replicas_leave_no_empty_join_list():
    objects = render("replicas=0")
    assert objects["StatefulSet/dsdb"]["spec"]["replicas"] == 0
    assert "data" not in objects["ConfigMap/dsdb"]


@pytest.mark.parametrize(
    ("path", "query"), [("/ready", ""), ("/ready?restored=true", ""), ("/ready?for=query", "for=query&")]
)
def test_readiness_always_waits_for_lost_replicas(path, query):
    assert container(f"readinessPath={path}")["readinessProbe"]["httpGet"]["path"] == f"/ready?{query}restored=true"


@pytest.mark.parametrize(("value", "expected"), [("1", []), ("4", ["4"]), ("auto", ["auto"])])
def test_processes(value, expected):
    variables = container(f"processes={value}")["env"]
    assert [one["value"] for one in variables if one["name"] == "DSDB_PROCESSES"] == expected

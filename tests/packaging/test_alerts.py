"""Tests of packaging/prometheus: promtool accepts the alerts, and each one fires when it should."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from dsdbd.http.server.request_stats import WRITE_PATHS
from tests.docs.markdown import anchors, named, part
from tests.docs.readme import REPOSITORY
from tests.helpers.tools import needs

ALERTS = (REPOSITORY / "packaging" / "prometheus" / "alerts.yml").read_text(encoding="utf-8")
UNIT_TESTS = sorted(Path(__file__).parent.glob("*_test.yml"))
NAMES = set(re.findall(r"- alert: (\w+)", ALERTS))

needs_promtool = needs("promtool")


@pytest.mark.slow
@pytest.mark.debian
@needs_promtool
def test_each_alert_fires_when_it_should() -> None:
    done = subprocess.run(
        ["promtool", "test", "rules", *UNIT_TESTS], capture_output=True, text=True, timeout=120, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    expected = " ".join(path.read_text(encoding="utf-8") for path in UNIT_TESTS)
    assert {name for name in NAMES if f'alertname="{name}"' not in expected} == set()


def test_each_alert_has_severity_description_and_runbook() -> None:
    rules = ALERTS.split("- alert: ")[1:]
    for rule in rules:
        assert re.search(r"^        for: \d+[mh]$", rule, re.MULTILINE), rule
        assert re.search(r"^          severity: (critical|warning)$", rule, re.MULTILINE), rule
        assert re.search(r"^          summary: .+$", rule, re.MULTILINE), rule
        assert re.search(r"^          description: .+$", rule, re.MULTILINE), rule
        (runbook,) = re.findall(r"^          runbook: (\S+)$", rule, re.MULTILINE)
        page, _, anchor = runbook.partition("#")
        text = (REPOSITORY / page).read_text(encoding="utf-8")
        assert not anchor or anchor in anchors(text), runbook


def test_write_alerts_cover_every_write_route() -> None:
    patterns = set(re.findall(r'route=~"([^"]+)"', ALERTS))
    assert patterns
    assert [(route, one) for one in patterns for route in WRITE_PATHS if not re.fullmatch(one, route)] == []
    assert [route for route in ("/query", "/ready", "/metrics") for one in patterns if re.fullmatch(one, route)] == []


def test_monitoring_guide_lists_each_alert() -> None:
    page = (REPOSITORY / "docs" / "guides" / "monitor.md").read_text(encoding="utf-8")
    rows = [line.split("|") for line in part(page, "Prometheus").splitlines() if line.startswith("| `")]
    severities = dict(re.findall(r"- alert: (\w+)$.*?severity: (\w+)$", ALERTS, re.MULTILINE | re.DOTALL))
    assert {name: row[2].strip() for row in rows for name in named([row[1]])} == severities

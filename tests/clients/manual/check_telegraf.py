"""Telegraf's outputs store what they read, and log the cause of each rejection."""

import pytest

from tests.clients.manual.agents import telegraf
from tests.live.http.page.test_login import ROOT

LINES = """air,room=kitchen temperature=21.5,battery=80i,is_open=true 1700000000000000000
procstat,name=sshd rss=8192u,cpu_time_hard=18446744073709551615u 1700000000000000000
"""
OUTPUTS = {"influxdb": "[[outputs.influxdb]]", "v2": "influxdb_v2", "v3": "influxdb_v3", "http": "[[outputs.http]]"}


def reading(directory, lines):
    (directory / "input").write_text(lines)
    return f'[[inputs.file]]\nfiles = ["{directory}/input"]\ndata_format = "influx"\ninterval = "2s"\n'


@pytest.mark.parametrize("output", [*OUTPUTS, "card"])
def test_user_who_may_only_write(site, snippet, save_recording, tmp_path, output):
    site.create("telegraf")
    text = snippet("card", "Telegraf", "telegraf") if output == "card" else snippet("clients", OUTPUTS[output])
    with telegraf(tmp_path, reading(tmp_path, LINES) + text) as agent:
        agent.wait(lambda: site.has_points("air_battery" if output == "http" else "air", "telegraf"), "points arrive")
        if output == "v3":
            agent.wait_logged('unsigned value of field "cpu_time_hard" is out of range')
    if output == "http":
        names = "air_temperature, procstat_cpu_time_hard, procstat_rss"
        assert [float(row[1]) for row in site.rows(f"SELECT value FROM {names}", "telegraf")] == [21.5, 2.0**64, 8192]
    else:
        assert site.rows("SELECT * FROM air", "telegraf") == [[17 * 10**17, 80, True, "kitchen", 21.5]]
        # The other outputs send the largest signed integer instead.
        limit = None if output == "v3" else 2**63 - 1
        assert site.rows("SELECT rss, cpu_time_hard FROM procstat", "telegraf")[0][1:] == [8192, limit]
    save_recording()


def test_administrator_creates_the_database_and_reads_statistics(site, snippet, tmp_path):
    site.rows("GRANT ALL PRIVILEGES TO ann")
    text = snippet("clients", OUTPUTS["influxdb"]) + snippet("clients", "[[inputs.influxdb]]")
    with telegraf(tmp_path, text) as agent:
        agent.wait(lambda: ["telegraf"] in site.rows("SHOW DATABASES", is_recorded=False), "the database exists")
        agent.wait(lambda: site.has_points("influxdb_httpd", "telegraf"), "statistics arrive")
    assert "E!" not in agent.log


@pytest.mark.parametrize("output", OUTPUTS)
def test_every_rejection_is_logged_with_its_cause(site, snippet, save_recording, tmp_path, output):
    """The agent keeps running, so a rejection that blocked its later batches would fail the test."""
    valid = "air temperature=1 1700000000000000000\n"
    with telegraf(tmp_path, reading(tmp_path, valid) + snippet("clients", OUTPUTS[output])) as agent:
        agent.wait_logged('database not found: "telegraf"')
        site.rows("CREATE DATABASE telegraf")
        agent.wait_logged('"ann" user is not authorized to write to database "telegraf"')
        site.rows("SET PASSWORD FOR ann = 'another'")
        agent.wait_logged("authorization failed")
        site.proxy.write(
            'air temperature="x" 1700000000000000001\nair_temperature value="x" 1700000000000000001',
            db="telegraf",
            **ROOT,
        )
        site.rows("SET PASSWORD FOR ann = 'secret'; GRANT WRITE ON telegraf TO ann")
        agent.wait_logged("field type conflict")
        reading(tmp_path, valid.replace("air", "later"))
        agent.wait(
            lambda: site.rows("SHOW MEASUREMENTS WITH MEASUREMENT =~ /later/", "telegraf", is_recorded=False),
            "later points arrive",
        )
    assert len(site.rows("SELECT * FROM /later/", "telegraf")) == 1
    save_recording()

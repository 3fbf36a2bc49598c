"""The agents in the manual's tables reach the Graphite and OpenTSDB listeners. The system tests run collectd."""

import getpass
import grp
import os

import pytest

from tests.clients.manual.agents import telegraf
from tests.clients.manual.processes import Process, program, run
from tests.clients.manual.snippets import row
from tests.live.daemons import free_port, wait_until

SECTIONS = {"Graphite": "2003", "OpenTSDB": "4242"}
NETDATA = """[global]
run as user = {user}
[directories]
config = {directory}
cache = {directory}
lib = {directory}
log = {directory}
[db]
mode = ram
[web]
mode = none
[health]
enabled = no
[plugins]
enable running new plugins = no
[statsd]
enabled = no
"""
ICINGA = """object IcingaApplication "app" {{}}
object CheckerComponent "checker" {{}}
object CheckCommand "fixed" {{ command = ["/bin/echo", "OK | load=1.5"] }}
object Host "web1" {{ check_command = "fixed", check_interval = 1s }}
object Service "cpu" {{ host_name = "web1", check_command = "fixed", check_interval = 1s }}
{writer} "dsdb" {{ host = "127.0.0.1", port = {port} }}
"""


class Listener:
    """A node with the listener of one section of the manual, and the settings of one agent in that section."""

    def __init__(self, cluster, section, agent):
        self.port, self._database = free_port(), section.lower()
        codes, *templates = row("collect-from-agents", section, agent)
        self.codes = [
            one.replace("metrics.example.org", "127.0.0.1").replace(SECTIONS[section], str(self.port)) for one in codes
        ]
        settings = ["enabled = true", f'bind-address = "127.0.0.1:{self.port}"', 'batch-timeout = "100ms"']
        settings += [f"templates = {one}" for one in templates]
        self.node = cluster.add(settings={self._database: settings}).start()

    def points(self, statement):
        series = self.node.query(statement, db=self._database)["results"][0].get("series", [])
        return [dict(zip(one["columns"][1:], values[1:], strict=True)) for one in series for values in one["values"]]


@pytest.mark.parametrize("section", SECTIONS)
def test_script(cluster, section):
    program("nc")
    listener = Listener(cluster, section, "scripts")
    run("sh", "-c", listener.codes[0])
    assert wait_until(lambda: listener.points("SELECT value FROM /temperature/"), "a point") == [{"value": 21.5}]


def test_telegraf(cluster, tmp_path):
    listener = Listener(cluster, "OpenTSDB", "Telegraf")
    with telegraf(tmp_path, "\n".join(["[[inputs.mem]]", *listener.codes])) as agent:
        agent.wait(lambda: listener.points("SELECT value FROM mem_total"), "points arrive")


@pytest.mark.parametrize("section", SECTIONS)
def test_netdata(cluster, tmp_path, section):
    path, listener = program("netdata"), Listener(cluster, section, "netdata")
    own, enabled, destination, common, _ = listener.codes
    (tmp_path / "exporting.conf").write_text(
        "\n".join([common, enabled, "update every = 1", own, enabled, destination, ""])
    )
    (tmp_path / "netdata.conf").write_text(NETDATA.format(user=getpass.getuser(), directory=tmp_path))
    (tmp_path / ".opt-out-from-anonymous-statistics").touch()
    with Process(tmp_path, path, "-D", "-c", "netdata.conf", DO_NOT_TRACK="1") as agent:
        assert all(one["host"] for one in agent.wait(lambda: listener.points("SELECT * FROM /system.ram/"), "points"))


@pytest.mark.parametrize("section", SECTIONS)
def test_icinga(cluster, tmp_path, section):
    path, listener = program("icinga2"), Listener(cluster, section, "Icinga 2")
    (tmp_path / "icinga2.conf").write_text(ICINGA.format(writer=listener.codes[-1], port=listener.port))
    defined = {f"{name}Dir": tmp_path for name in ("Data", "Cache", "Log", "InitRun", "Spool")}
    defined |= {"RunAsUser": getpass.getuser(), "RunAsGroup": grp.getgrgid(os.getgid()).gr_name}
    flags = [f"-D{name}={value}" for name, value in defined.items()]
    expected = {"host": "web1", "label": "load", "service": "cpu", "value": 1.5}
    statement = "SELECT * FROM fixed" if section == "Graphite" else 'SELECT * FROM "icinga.service.cpu.load"'
    with Process(tmp_path, path, "daemon", "-c", "icinga2.conf", *flags) as agent:
        wanted = expected if section == "Graphite" else {"host": "web1", "value": 1.5}
        agent.wait(lambda: wanted in listener.points(statement), "the check result arrives")

"""Tests of installation, upgrade and removal of the Debian package on a machine with systemd.

These tests are about the maintainer scripts, so they install a copy of the package in which /usr/lib/dsdb is a link to
libraries that are unpacked only once. ``test_deb.py`` installs, upgrades and removes the unmodified package.
"""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.helpers.tools import needs
from tests.packaging.hosts import Host

INSTALL = "dpkg --force-depends --install linked.deb"
RESTART = "try-restart dsdb.service"
WITH_DAEMON = """\
setpriv --reuid=dsdb --regid=dsdb --clear-groups dsdbd -config /etc/dsdb/dsdb.conf >/run/dsdbd.log 2>&1 &
trap "kill $!; wait $!" EXIT
until curl -sf http://localhost:8088/ready || curl -sf http://influx1:8088/ready; do
    kill -0 $! || { cat /run/dsdbd.log; exit 1; }
    sleep 0.1
done >/dev/null
"""
"""A script prefix that runs a daemon until the script exits."""

# Enabling and disabling services is real; other commands are only recorded, because no systemd runs here.
SYSTEMCTL = """\
#!/bin/sh
echo "$*" >>/run/told
case " $* " in *able\\ * | *enabled\\ * | *preset\\ *) exec /usr/bin/systemctl --root=/ "$@" ;; esac
"""

pytestmark = [pytest.mark.slow, needs("systemctl", "deb-systemd-invoke")]


@pytest.fixture(scope="module")
def machine(host: Host, linked_deb: Path) -> Host:
    """A host with a simulated systemd. The module's tests share it, and are largely independent of each other."""
    host.path("/usr/local/sbin/systemctl").write_text(SYSTEMCTL)
    host.run("chmod 755 /usr/local/sbin/systemctl; mkdir -p /run/systemd/system")
    shutil.copy(linked_deb, host.path("/root/linked.deb"))
    return host


def service_commands(machine: Host) -> list[str]:
    """Return the systemctl commands that started, stopped or restarted a service since the last call."""
    lines = machine.run("cat /run/told 2>/dev/null || true; rm -f /run/told").splitlines()
    return [line for line in lines if {"start", "stop", "restart", "try-restart"} & set(line.split())]


def test_upgrade_restarts_once_and_respects_policy_rc_d(machine: Host) -> None:
    machine.run(INSTALL)
    assert service_commands(machine) == []
    machine.run(INSTALL)
    assert service_commands(machine) == [RESTART]
    machine.run("printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d; chmod 755 /usr/sbin/policy-rc.d")
    machine.run(INSTALL)
    assert service_commands(machine) == []
    machine.run("rm /usr/sbin/policy-rc.d; echo typo >>/etc/dsdb/dsdb.conf")
    assert "not restarting, because the configuration has errors" in machine.run(INSTALL)
    assert service_commands(machine) == []
    machine.run("sed -i '$d' /etc/dsdb/dsdb.conf")


def test_only_a_purge_disables_the_service_at_boot(machine: Host) -> None:
    is_enabled = "systemctl is-enabled dsdb.service || true"
    machine.run(INSTALL)
    assert "disabled" in machine.run(is_enabled)
    machine.run("systemctl enable dsdb.service")
    machine.run(f"dpkg --remove dsdb; {INSTALL}")
    assert machine.run(is_enabled) == "enabled\n"
    machine.run("dpkg --purge dsdb; test ! -e /etc/dsdb; test ! -e /var/lib/dsdb")
    assert machine.run("find /etc/systemd /etc/rc?.d -name '*dsdb*'") == ""
    machine.run(INSTALL)
    assert "disabled" in machine.run(is_enabled)


def test_existing_configuration_is_kept_without_prompt(machine: Host) -> None:
    machine.run("mkdir -p /etc/dsdb; echo '# mine' >/etc/dsdb/dsdb.conf")
    machine.run(f"{INSTALL} </dev/null")
    assert machine.run("cat /etc/dsdb/dsdb.conf") == "# mine\n"


def test_upgrade_restricts_config_permissions_unless_service_needs_them(machine: Host) -> None:
    files = "/etc/dsdb/dsdb.conf /etc/default/dsdb"
    as_released, modes = f"chown root:root {files}; chmod 0644 {files}", f"stat -c '%a %G' {files}"
    configure = "/var/lib/dpkg/info/dsdb.postinst configure 0.1.0"
    machine.run(f"[ -e /usr/bin/dsdbd ] || {INSTALL}; {as_released}; {configure}")
    assert machine.run(modes) == "640 dsdb\n" * 2
    drop_in = "/etc/systemd/system/dsdb.service.d"
    machine.run(f"{as_released}; mkdir {drop_in}; printf '[Service]\\nGroup=backup\\n' >{drop_in}/override.conf")
    assert "Every user can read /etc/dsdb/dsdb.conf" in machine.run(f"{configure}; rm -r {drop_in}")
    assert machine.run(modes) == "644 root\n" * 2


def test_installation_succeeds_while_a_linked_disk_is_unmounted(machine: Host) -> None:
    machine.run("rm -rf /var/lib/dsdb; ln -s /srv/not-mounted /var/lib/dsdb")
    machine.run(INSTALL)
    assert machine.run("readlink /var/lib/dsdb") == "/srv/not-mounted\n"


def test_new_installation_serves_only_localhost_until_configured(machine: Host) -> None:
    machine.run("dpkg --purge dsdb; rm -rf /var/lib/dsdb")
    machine.run(INSTALL)
    query = "curl -so /dev/null -w '%{http_code} ' --data-urlencode 'q=SHOW DATABASES' http://HOST/query || true\n"
    here, outside, alias, admin = (
        query.replace("HOST", host) for host in ("localhost:8088", "influx1:8088", "influx1:8086", "influx1:8083")
    )
    assert machine.run(WITH_DAEMON + here + outside + alias + admin) == "200 503 000 000 "
    machine.run(
        """sed -i '/^\\[http\\]/,/^\\[/s/^bind-address = .*/bind-address = "influx1:8088"/' /etc/dsdb/dsdb.conf"""
    )
    assert machine.run(WITH_DAEMON + outside + alias + admin) == "200 200 200 "
    # The shell finds the node at the configured address.
    assert "influx1:8088" in machine.run(WITH_DAEMON + "dsdb -execute 'SHOW SERVERS'")

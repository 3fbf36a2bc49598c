"""The manual's main procedures on the Debian package, with the init script. ``full.py`` tests the rest."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.packaging.manual import procedures

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow


@pytest.mark.usefixtures("hosts_available")
def test_form_invite_back_up_restore_and_recover(
    built_deb: Path, linked_deb: Path, extracted: Path, tmp_path: Path
) -> None:
    with procedures.site(tmp_path, built_deb, with_systemd=False) as site:
        # Unpacking is the same on every host, so only the first one installs the unmodified package.
        hosts = site.install("influx1")
        hosts += site.install("influx2", "influx3", "influx4", package=linked_deb, shared=extracted)
        *founders, invited = hosts
        procedures.form_cluster(founders)
        procedures.write_points(founders[1])
        procedures.invite(founders[0], invited)
        procedures.back_up_and_restore(invited)
        procedures.recover(founders[0], lost=founders[1:])
        assert "after_recovery" in invited.wait_for("dsdb -execute 'SHOW DATABASES'", "after_recovery")


@pytest.mark.usefixtures("hosts_available")
def test_installed_hosts_join_without_a_secret(linked_deb: Path, extracted: Path, tmp_path: Path) -> None:
    with procedures.site(tmp_path, linked_deb, with_systemd=False) as site:
        first, second = site.install("influx1", "influx2", shared=extracted)
        procedures.join(first, second)
        assert "-join influx1:8091" in second.run("cat /etc/default/dsdb")

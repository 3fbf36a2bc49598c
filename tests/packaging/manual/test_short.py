"""The manual's main procedures on the Debian package, with the init script. ``full.py`` tests the rest."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.packaging.manual import procedures

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow


@pytest.mark.usefixtures("hosts_available")
def test_form_invite_back_up_restore_and_recover(built_deb: Path, tmp_path: Path) -> None:
    with procedures.site(tmp_path, built_deb, with_systemd=False) as site:
        *founders, invited = site.install("influx1", "influx2", "influx3", "influx4")
        procedures.form_cluster(founders)
        procedures.write_points(founders[1])
        procedures.invite(founders[0], invited)
        procedures.back_up_and_restore(invited)
        procedures.recover(founders[0], lost=founders[1:])
        assert "after_recovery" in invited.wait_for("dsdb -execute 'SHOW DATABASES'", "after_recovery")

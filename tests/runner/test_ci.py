"""CI installs every package that the tests need."""

import re
from pathlib import Path

from tests.helpers.tools import DEBIAN_PACKAGES


def test_ci_installs_every_package() -> None:
    script = (Path(__file__).resolve().parents[2] / ".ci/run").read_text()
    installed = " ".join(re.findall(r"packages\+?=\(([^)]*)\)", script)).split()
    assert set(DEBIAN_PACKAGES) - set(installed) == set()

"""Nodes in separate network namespaces form a cluster with bind addresses and -join only."""

from pathlib import Path

import pytest

from tests.fault.machine import sandbox
from tests.fault.marks import IN_SANDBOX

pytestmark = [pytest.mark.slow, *IN_SANDBOX]


@pytest.mark.parametrize("join", ["one-member", "same-list"])
def test_join_alone_forms_a_cluster(tmp_path: Path, join: str) -> None:
    code = sandbox.run("tests.live.cluster.separate_hosts", [join], tmp_path, timeout_s=240)
    assert code == 0, (tmp_path / "output").read_text()

import os

import pytest

from tests.fault.power_cuts import campaign

pytestmark = [pytest.mark.slow, pytest.mark.root]


def test_a_single_node_returns_after_power_cuts(tmp_path):
    if os.geteuid() or not os.path.exists("/dev/loop-control"):  # noqa: PTH110
        pytest.skip("this user cannot create a loop device")
    counts = campaign(tmp_path, 6, seed=1)
    assert counts["points"] > 0
    assert counts["damaged files"] > 0

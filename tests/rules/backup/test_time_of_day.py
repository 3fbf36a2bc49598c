"""``[backup] time`` begins the regular backups at a time of day. The backup command cannot reach a node in process."""

import time

import pytest

from dsdbd.meta.commands import RecordBackup
from dsdbd.meta.state import BackupRun

DAY_S, HOUR_S = 86_400, 3600


@pytest.mark.parametrize(("age_s", "begun"), [(60, [False, False, True]), (DAY_S, [True] * 3)], ids=["due", "missed"])
def test_a_backup_waits_for_its_time_unless_one_was_missed(cluster, tmp_path, age_s, begun):
    cluster.shift_wall_clocks(DAY_S - time.time() % DAY_S + HOUR_S)
    node = cluster.add(settings={"backup": [f'destination = "{tmp_path}/absent"', 'time = "03:00 UTC"']}).start()
    node.rows("CREATE DATABASE d")
    at_ns, uuid = time.time_ns() - age_s * 10**9, node.call(lambda services: services.node.uuid)
    last = BackupRun(uuid, f"{tmp_path}/absent", DAY_S * 10**9, at_ns, at_ns, "", at_ns, at_ns)
    node.call(lambda services: services.node.metadata.propose(RecordBackup(last, 0)))
    assert node.write("m v=1", db="d").status == 204
    for expected in begun:
        cluster.advance(20)
        assert ("backup begun" in node.log) == expected
        cluster.shift_wall_clocks(HOUR_S)

"""One flag accepts the loss of a disk for all processes, and never a later loss."""

import re
import shutil

import pytest

from dsdbd.cluster.disks.marks import parse_accepted
from tests.live.daemons import START_TIMEOUT_S, wait_until
from tests.live.supervisor.services import PATIENT, fill, kill_service, wait_count


def test_a_number_applies_to_one_process():
    assert [parse_accepted("5,2:7 x 3:", process) for process in (1, 2, 3)] == [{5}, {7}, set()]


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_one_flag_accepts_a_lost_disk(cluster):
    service = cluster.add(processes=2, settings=PATIENT).start()
    for lost, number in (("data", r"\d+"), ("data/.processes", r"2:\d+")):
        kill_service(service)
        shutil.rmtree(service.root / lost)
        service.log_path.unlink()
        service.start(wait=False)
        flag = re.compile(rf"start once with (-accept-lost-data={number}) ")
        service.arguments = [wait_until(lambda flag=flag: flag.search(service.log), "advice", START_TIMEOUT_S)[1]]
        kill_service(service)
        service.start()
    fill(service)
    wait_count(service, 40)

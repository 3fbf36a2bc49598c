"""One signal stops a campaign with checks and a report. A second signal aborts it immediately."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from tests.fault.__main__ import end_on_signal
from tests.fault.machine import sandbox


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_first_signal_stops_faults_and_second_aborts_campaign(number: int, tmp_path: Path) -> None:
    before = {one: signal.getsignal(one) for one in (signal.SIGINT, signal.SIGTERM)}
    end_file = tmp_path / sandbox.END_FILE
    end_file.touch()
    try:
        end_on_signal(tmp_path)
        assert not end_file.exists(), "the file of an earlier campaign in this directory does not end this one"
        os.kill(os.getpid(), number)
        assert end_file.exists()
        with pytest.raises(KeyboardInterrupt):
            os.kill(os.getpid(), number)
    finally:
        for one, handler in before.items():
            signal.signal(one, handler)

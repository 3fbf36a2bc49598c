"""``python -m tests.fault --minutes 40 --seed 7``: run a campaign in a sandbox and print its report."""

from __future__ import annotations

import signal
import sys
import tempfile
import time
from pathlib import Path

from tests.fault.campaign import parse
from tests.fault.machine import sandbox
from tests.fault.report import load_report, render


def end_on_signal(work: Path) -> None:
    """Make the first SIGINT or SIGTERM stop the faults and check the round. A second signal exits immediately."""
    end = work / sandbox.END_FILE
    end.unlink(missing_ok=True)

    def request_end(_number: int, _frame: object) -> None:
        if end.exists():
            raise KeyboardInterrupt
        end.touch()
        print("no more faults: the round that runs is checked; once more to end at once", file=sys.stderr)

    signal.signal(signal.SIGINT, request_end)
    signal.signal(signal.SIGTERM, request_end)


def main() -> int:
    """Run a campaign in a sandbox and print its report. Return 0 if no checker found a problem."""
    why = sandbox.missing()
    if why:
        print(f"no campaign can run: {why}", file=sys.stderr)
        return 2
    arguments = parse(sys.argv[1:])
    work = Path(arguments.work or tempfile.mkdtemp(prefix="dsdb-fault-")).resolve()
    work.mkdir(parents=True, exist_ok=True)
    begun_s = time.monotonic()
    end_on_signal(work)
    # Startup and checks take time in addition to --minutes.
    try:
        code = sandbox.run(
            "tests.fault.campaign", [*sys.argv[1:], "--work", str(work)], work, 60 * (3 * arguments.minutes + 15)
        )
    except KeyboardInterrupt:
        code = 130
    print(render(load_report(work), work, time.monotonic() - begun_s))
    return code


if __name__ == "__main__":
    sys.exit(main())

"""Run or replay one scenario of the model-based test; the exit status is 1 if the system differs from the model."""

from __future__ import annotations

import argparse
import math
import signal
import tempfile
import time
from collections import Counter
from pathlib import Path

from tests.model_based.run import PARTITION_NODES, Scenario, run
from tests.model_based.system import Difference
from tests.model_based.thresholds import MODES


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.model_based", description=__doc__)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument(
        "--nodes", type=int, choices=(1, 3, PARTITION_NODES), default=1, help="five nodes test partitions"
    )
    parser.add_argument("--thresholds", choices=MODES, default="mixed", help="the size thresholds of the storage")
    parser.add_argument("--steps", type=int, default=100)
    parser.add_argument("--seconds", type=float, default=math.inf, help="start no step after this time")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the data and logs in this new directory")
    options = parser.parse_args()
    if options.keep and options.keep.exists():
        parser.error(f"{options.keep} already exists")
    if options.nodes == PARTITION_NODES:
        signal.signal(signal.SIGINT, signal.SIG_DFL)  # an exception can leave the in-process cluster waiting forever
    else:
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the daemons are stopped
    scenario = Scenario(options.seed, options.nodes, options.thresholds, options.steps)
    covered: Counter[str] = Counter()
    with tempfile.TemporaryDirectory(prefix="dsdb-model-") as temporary:
        try:
            done = run(
                scenario, Path(options.keep or temporary).absolute(), time.monotonic() + options.seconds, covered
            )
        except Difference as difference:
            print(difference)
            return 1
    for situation, count in sorted(covered.items()):
        print(f"{count:6} {situation}")
    print(f"{done.total()} steps without a difference")
    return 0


if __name__ == "__main__":
    raise SystemExit(main())

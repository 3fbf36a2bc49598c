"""Runs the Raft simulation: ``python -m tests.sim.run --seeds 2000 --start 0``; exit status 1 if a seed fails."""

from __future__ import annotations

import argparse
import gc
import json
import logging
import os
import shutil
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import structlog


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=100)
    parser.add_argument("--start", type=int, default=0)
    parser.add_argument("--only", type=int, nargs="+", metavar="SEED", help="run these seeds instead of a range")
    parser.add_argument("--nodes", type=int, default=0, help="3 or 5; by default alternating")
    parser.add_argument("--seconds", type=float, default=30.0, help="virtual seconds per seed")
    parser.add_argument("--faults", default="", help="comma-separated; by default all of them")
    parser.add_argument("--compact", type=int, default=40, help="entries after which the log is compacted")
    parser.add_argument("--no-barrier", action="store_true", help="negative control: promise before syncing")
    parser.add_argument("--membership", action="store_true", help="grow from one node and crash during each change")
    parser.add_argument("--json", action="store_true")
    return parser.parse_args()


def main() -> int:
    arguments = parse()
    from tests.sim.cluster import FAULTS, SimCluster
    from tests.sim.membership import MembershipCluster

    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    memory = Path("/dev/shm")
    base = Path(tempfile.mkdtemp(prefix="raft-sim-", dir=memory if memory.is_dir() else None))
    total: Counter[str] = Counter()
    exceptions: Counter[str] = Counter()
    bad: dict[int, list[str]] = {}
    seeds = arguments.only or range(arguments.start, arguments.start + arguments.seeds)
    started_s = time.process_time()
    gc.freeze()
    gc.disable()  # garbage is collected after each seed
    try:
        for seed in seeds:
            cluster = (MembershipCluster if arguments.membership else SimCluster)(
                seed,
                base / "cluster",
                node_count=arguments.nodes or (5 if seed % 2 else 3),
                duration_s=arguments.seconds,
                faults=tuple(arguments.faults.split(",")) if arguments.faults else FAULTS,
                compact_entries=arguments.compact,
                barrier=not arguments.no_barrier,
            )
            outcome = cluster.run()
            for name in ("commands", "acked", "barriers", "elections", "joins", "snapshots"):
                total[name] += getattr(outcome, name)
            exceptions.update(outcome.exceptions)
            if outcome.violations:
                bad[seed] = outcome.violations
                if not arguments.json:
                    print(f"seed {seed}: {outcome.violations[:4]}", flush=True)
            del cluster, outcome
            gc.collect()
    finally:
        shutil.rmtree(base, ignore_errors=True)
    report = {
        "seeds": len(seeds),
        **total,
        "bad": {str(seed): what for seed, what in bad.items()},
        "exceptions": dict(exceptions.most_common(5)),
        "cpu_s": round(time.process_time() - started_s, 1),
    }
    if arguments.json:
        print(json.dumps(report))
    else:
        print(" ".join(f"{name}={value}" for name, value in report.items() if name != "bad"), f"bad={len(bad)}")
    return 1 if bad else 0


if __name__ == "__main__":
    if os.environ.get("PYTHONHASHSEED") != "0":
        # The library iterates over sets of names: only a fixed hash makes a seed repeatable.
        os.environ["PYTHONHASHSEED"] = "0"
        os.execv(sys.executable, [sys.executable, "-m", "tests.sim.run", *sys.argv[1:]])
    sys.exit(main())

"""Search for bugs with new seeds: the model-based test, the property tests in their full profile, and the fuzzers.

The run ends within the given time. The exit status is 1 if any job found a difference, crashed or hung.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import os
import random
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

ROOT = Path(__file__).resolve().parents[1]
MODEL, PROPERTIES, FUZZER = "model-based test", "property tests", "fuzzer"
_SHARES = {MODEL: 0.6, PROPERTIES: 0.33, FUZZER: 0.07}
"""Each job kind's share of the time. Once all property tests have run, the other kinds divide their share."""
_SCENARIOS = (
    (1, "mixed"),
    (3, "mixed"),
    (5, "real"),
    (1, "extreme"),
    (1, "low"),
    (1, "real"),
    (3, "extreme"),
    (3, "low"),
    (3, "real"),
)
_STEPS = 150
_FILES_PER_JOB = 8
_FUZZER_S = 30.0
_HUNG_S = 600.0
"""A model or fuzzer job is hung if it runs this much longer than planned."""
_MODEL_S = 240.0


@dataclass
class Job:
    kind: str
    arguments: list[str]
    log: Path
    process: subprocess.Popen[bytes]
    started_s: float

    def stop(self) -> None:
        """Kill the job with the daemons that it started."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


class Plan:
    """Produces the command line of each kind's next job. Job seeds count up from the seed of the run."""

    def __init__(self, seed: int) -> None:
        self._seeds = itertools.count(seed)
        self._scenarios = itertools.cycle(_SCENARIOS)
        files = [
            path
            for path in sorted(ROOT.glob("tests/**/test_*.py"))
            if re.search(r"(?m)^(from|import) hypothesis", path.read_text())
        ]
        random.Random(seed).shuffle(files)
        self.property_files = [str(path.relative_to(ROOT)) for path in files]

    def kinds(self) -> list[str]:
        return [kind for kind in _SHARES if kind != PROPERTIES or self.property_files]

    def next_job(self, kind: str, left_s: float) -> list[str]:
        seed = next(self._seeds)
        if kind == MODEL:
            nodes, thresholds = next(self._scenarios)
            scenario = f"--seed {seed} --nodes {nodes} --thresholds {thresholds} --steps {_STEPS}"
            return f"tests.model_based {scenario} --seconds {min(_MODEL_S, left_s):.0f}".split()
        if kind == FUZZER:
            return f"tests.model.line_protocol.fuzz --seed {seed} --minutes {min(_FUZZER_S, left_s) / 60:.2f}".split()
        files, self.property_files = self.property_files[:_FILES_PER_JOB], self.property_files[_FILES_PER_JOB:]
        options = f"-x -q -m hypothesis -p no:cacheprovider --hypothesis-profile=full --hypothesis-seed={seed}"
        return ["pytest", *options.split(), *files]


def _start(kind: str, arguments: list[str], directory: Path) -> Job:
    print(f"start   python -m {shlex.join(arguments)}", flush=True)
    directory.mkdir()
    with (directory / "log").open("wb") as log:
        process = subprocess.Popen(
            [sys.executable, "-m", *arguments],
            cwd=ROOT,
            env={**os.environ, "TMPDIR": str(directory)},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    return Job(kind, arguments, directory / "log", process, time.monotonic())


def _finish(job: Job, *, out_of_time: bool) -> str:
    """Stop a job, print its result, and return ``passed``, ``failed`` or ``unfinished``."""
    code = job.process.poll()
    job.stop()
    passed = code == 0 or (job.kind == PROPERTIES and code == 5)  # 5: these files have no property test
    outcome = "passed" if passed else "unfinished" if code is None and out_of_time else "failed"
    lines = job.log.read_text(errors="replace").splitlines()
    print(f"{outcome.upper() if outcome == 'failed' else outcome:7} python -m {shlex.join(job.arguments)}")
    for line in lines if outcome == "failed" else lines[-1:]:
        print(f"        {line}")
    sys.stdout.flush()
    return outcome


def _run(plan: Plan, seconds: float, slots: int, root: Path) -> Iterator[tuple[str, str]]:
    """Run jobs until the time is up; yield the kind and outcome of each."""
    end_s = time.monotonic() + seconds - min(3.0, seconds / 10)  # leaves time to stop the jobs and clean up
    last_start_s = end_s - min(15.0, seconds / 4)
    running: list[Job] = []
    spent_s: Counter[str] = Counter()
    numbers = itertools.count()
    try:
        while running or time.monotonic() < last_start_s:
            while len(running) < slots and (left_s := last_start_s - time.monotonic()) > 0:
                # A running job counts as a second, so that the first jobs are of different kinds.
                kind = min(
                    plan.kinds(),
                    key=lambda kind: (spent_s[kind] + sum(job.kind == kind for job in running)) / _SHARES[kind],
                )
                running.append(_start(kind, plan.next_job(kind, left_s), root / str(next(numbers))))
            before_s = time.monotonic()
            time.sleep(0.1)
            now_s = time.monotonic()
            for job in list(running):
                spent_s[job.kind] += now_s - before_s
                is_hung = job.kind != PROPERTIES and now_s - job.started_s > _MODEL_S + _HUNG_S
                if job.process.poll() is not None or is_hung or now_s >= end_s:
                    running.remove(job)
                    yield job.kind, _finish(job, out_of_time=not is_hung)
    finally:
        for job in running:
            job.stop()


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.soak", description=__doc__)
    parser.add_argument("--minutes", type=float, required=True)
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="default: a new seed")
    parser.add_argument("--jobs", type=int, default=2, help="jobs that run concurrently (default: 2)")
    options = parser.parse_args()
    if not options.minutes > 0 or options.jobs < 1:
        parser.error("--minutes and --jobs must be positive")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the jobs are stopped
    print(f"seed {options.seed}", flush=True)
    plan = Plan(options.seed)
    with tempfile.TemporaryDirectory(prefix="soak") as root:
        outcomes = Counter(_run(plan, options.minutes * 60, options.jobs, Path(root)))
    for (kind, outcome), count in sorted(outcomes.items()):
        print(f"{kind}: {count} {outcome}")
    if plan.property_files:
        print(f"{len(plan.property_files)} files of property tests were not started; run for more minutes")
    failed = any(outcome == "failed" for _, outcome in outcomes)
    print(f"seed {options.seed}: {'FAILED' if failed else 'no difference found'}")
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())

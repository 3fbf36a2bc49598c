"""Measure how many small bugs the fast tests catch. See docs/development/mutation.md."""

from __future__ import annotations

import argparse
import random
import shlex
import sys
from collections import Counter

from tests.mutation.known_bugs import KNOWN_BUGS, known_bug
from tests.mutation.mutants import PACKAGE, Mutant, all_mutants
from tests.mutation.trial import Trial, Verdict


def _matches(mutant: Mutant, name: str) -> bool:
    return name == mutant.subject or f"{mutant.name}:".startswith((f"{name}:", f"{name.rstrip('/')}/"))


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description=__doc__)
    parser.add_argument("tests", nargs="*", help="test files or directories (default: all fast tests)")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6))
    parser.add_argument("--count", type=int, default=100, help="the number of random mutants")
    parser.add_argument(
        "--only", action="append", help="subjects, paths below dsdbd/, mutants or known bugs, separated by commas"
    )
    parser.add_argument("--budget", type=float, default=30, help="CPU seconds after which a mutant has survived")
    parser.add_argument("--jobs", type=int, default=2)
    options = parser.parse_args()
    if options.count < 0 or options.jobs < 1:
        parser.error("--count must be at least 0, and --jobs at least 1")

    candidates, names = all_mutants(), ",".join(options.only).split(",") if options.only else []
    for name in names:
        if name not in KNOWN_BUGS and not any(_matches(one, name) for one in candidates):
            parser.error(f"no mutant matches {name}; see tests/mutation/targets.py")
    candidates = [one for one in candidates if not names or any(_matches(one, name) for name in names)]
    known = [known_bug(name) for name in KNOWN_BUGS if not names or name in names]
    chosen = set(random.Random(options.seed).sample(candidates, min(options.count, len(candidates))))
    print(f"Seed {options.seed}: {len(chosen)} of {len(candidates)} mutants, and {len(known)} known bugs.")

    def report(verdict: Verdict) -> None:
        mutant = verdict.mutant
        print(f"{verdict.outcome} {mutant.name}: {verdict.reason}", flush=True)
        if verdict.outcome != "caught":
            command = shlex.join([".venv/bin/python", "-m", "tests.mutation", "--only", mutant.name, *options.tests])
            print(f"  - {mutant.old}\n  + {mutant.new}\n  {command}", flush=True)

    trial = Trial(PACKAGE, known + [one for one in candidates if one in chosen], report, options.jobs, options.budget)
    status = trial.run(["--hypothesis-profile=quick", *options.tests])
    counts: dict[str, Counter[str]] = {}
    for mutant, outcome, _ in trial.verdicts:
        counts.setdefault(mutant.subject, Counter())[outcome] += 1
    counts["all random"] = Counter(one.outcome for one in trial.verdicts if one.mutant in chosen)
    for subject, count in counts.items():
        print(f"{subject:14}{count['caught']:5} caught{count['timeout']:5} timed out{count['survived']:5} survived")
    for test in trial.broken:
        print(f"{test} fails without a mutant, and was not used.")
    return int(bool(status or trial.broken or any(one.outcome != "caught" for one in trial.verdicts[: len(known)])))


if __name__ == "__main__":
    sys.exit(main())

"""Compares this version with a release on seeded random histories.

    python -m tests.compatibility.histories --release 0.3.0 --seed 100 --count 12

Whatever the release answers successfully, this version must answer alike: on its own data, and after an upgrade in the
middle of the history. Error wording, warnings, and additional keys or columns are not differences.
"""

import argparse
import contextlib
import sys
import tempfile
from pathlib import Path

from tests.compatibility.accepted import accepted
from tests.compatibility.histories.run import THEMES, history_of, run
from tests.live.released import RELEASES


def check(release: str, seed: int, chosen: argparse.Namespace) -> bool:
    """Run one history and print its result."""
    steps, title = history_of(seed, release), f"{release}, seed {seed} ({THEMES[seed % len(THEMES)][0].__name__})"
    if not steps:
        print(f"{title}: the release lacks these features")
        return True
    with contextlib.nullcontext(chosen.keep) if chosen.keep else tempfile.TemporaryDirectory() as root:
        report = run(steps, release, Path(root, f"{release}-{seed}").absolute(), chosen.host)
    unused = [one for one in accepted("history", release) if one["seed"] == seed and one not in report.used]
    problems = report.problems + [f"unused entry of accepted.toml: {one['step']}" for one in unused]
    if problems:
        print(f"{title} has this history, without its reads:")
        print(*(f"  {number}: {step}" for number, step in enumerate(steps) if not step.is_read), *problems, sep="\n")
        print(f"Repeat with: python -m tests.compatibility.histories --release {release} --seed {seed} --count 1")
    counts = "{answered} steps, {rejected} more that the release rejects, {compared} comparisons, {accepted} accepted"
    print(f"{title}: {counts.format_map(report.counts)}, {len(problems)} problems", flush=True)
    return not problems


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--release", action="append", choices=RELEASES, help="can be repeated; the default is all")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the first history")
    parser.add_argument("--count", type=int, default=len(THEMES), help="the number of histories")
    parser.add_argument("--keep", metavar="DIR", help="keep the data and logs of the daemons in this new directory")
    parser.add_argument("--host", default="127.0.0.1", help="the loopback address of the daemons")
    chosen = parser.parse_args()
    seeds = range(chosen.seed, chosen.seed + chosen.count)
    results = [check(release, seed, chosen) for release in chosen.release or RELEASES for seed in seeds]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())

"""Compare DSDB with InfluxDB on all listed statements, on random statements, or on random histories.

``python -m tests.reference --seed 7 --count 5000`` prints every unintended difference, and shrinks each differing
random statement to the tokens that cause the difference. ``--histories 20`` instead replays 20 histories with many
small measurements.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from pathlib import Path

from tests.reference.histories.history import History
from tests.reference.histories.replay import Replay, running_replay
from tests.reference.servers.pair import Pair, running_pair
from tests.reference.statements.generator import shrink, statements
from tests.reference.statements.notation import tables


def compare_tables(pair: Pair) -> int:
    """Run every listed statement on both servers and return the number of differences."""
    count = differences = 0
    for rule in tables():
        for statement in rule.statements:
            count += 1
            if found := pair.difference(statement, **rule.parameters):
                differences += 1
                print(f"{rule.id}\n  {statement}\n    {found}", flush=True)
    print(f"tables: {count} statements, {differences} differ", flush=True)
    return differences


def compare_random(pair: Pair, seed: int, count: int) -> int:
    """Run random statements on both servers; returns the number of differences."""
    differences = 0
    for statement in statements(seed, count):
        if pair.difference(statement):
            differences += 1
            short = shrink(statement, lambda text: bool(pair.difference(text)))
            print(f"{short}\n    {pair.difference(short)}", flush=True)
    print(f"seed {seed}: {count} statements, {differences} differ", flush=True)
    return differences


def compare_histories(replay: Replay, seed: int, count: int) -> int:
    """Replay random histories on both servers; returns the number of differences."""
    differences = 0
    for number in range(seed, seed + count):
        found = list(replay.run(History(number, is_typed=number % 2 == 1).steps(12)))
        differences += len(found)
        print("\n".join([*found, f"history {number}: {len(found)} differ"]), flush=True)
    return differences


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=2000)
    parser.add_argument("--histories", type=int, default=0)
    arguments = parser.parse_args()
    if arguments.histories:
        with tempfile.TemporaryDirectory() as directory, running_replay(Path(directory)) as replay:
            return 1 if compare_histories(replay, arguments.seed, arguments.histories) else 0
    with tempfile.TemporaryDirectory() as directory, running_pair(Path(directory)) as pair:
        differences = compare_tables(pair) + compare_random(pair, arguments.seed, arguments.count)
    return 1 if differences else 0


if __name__ == "__main__":
    sys.exit(main())

"""Compare random SQL statements with plain DuckDB; the exit status is 1 if any result differs."""

from __future__ import annotations

import argparse
import signal
import tempfile
from collections import Counter
from pathlib import Path

from tests.sql_reference.run import run

_STATEMENTS_PER_ROUND = 500


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.sql_reference", description=__doc__)
    parser.add_argument("--seed", type=int, required=True, help="of the first round; each further round adds 1")
    parser.add_argument("--count", type=int, default=5_000, help=f"statements, in rounds of {_STATEMENTS_PER_ROUND}")
    parser.add_argument("--nodes", type=int, choices=(1, 3), help="default: 1 for even seeds and 3 for odd seeds")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the daemons are stopped
    counts: Counter[str] = Counter(differences=0)
    for seed, done in enumerate(range(0, options.count, _STATEMENTS_PER_ROUND), options.seed):
        with tempfile.TemporaryDirectory(prefix="dsdb-sql-") as root:
            count = min(_STATEMENTS_PER_ROUND, options.count - done)
            report = run(seed, options.nodes or (3 if seed % 2 else 1), count, Path(root))
        for difference in report.differences:
            print(difference, flush=True)
        counts.update(report.counts, differences=len(report.differences))
    print(
        f"{counts['statements']} statements, {counts['differences']} differences; "
        f"{counts['aggregates']} with aggregate pushdown, {counts['limits']} with limit pushdown, "
        f"{counts['rejected by both']} rejected by both"
    )
    return 1 if counts["differences"] else 0


if __name__ == "__main__":
    raise SystemExit(main())

"""``python -m tests.live.sql.postgresql --seed N --count N`` compares random statements with PostgreSQL."""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections import Counter
from pathlib import Path

from tests.live.sql.postgresql import generated
from tests.live.sql.postgresql.servers import started


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=5000)
    options = parser.parse_args()
    outcomes: Counter[str] = Counter()
    with tempfile.TemporaryDirectory() as root, started(Path(root)) as servers:
        for problem in generated.problems(servers, options.seed, options.count, outcomes):
            outcomes["different"] += 1
            print(problem, flush=True)
    print(dict(outcomes))
    return 1 if outcomes["different"] else 0


if __name__ == "__main__":
    sys.exit(main())

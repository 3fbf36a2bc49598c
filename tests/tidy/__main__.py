"""The lint step for the project's own source rules: ``python -m tests.tidy [REPOSITORY]``."""

from __future__ import annotations

import gc
import sys
from pathlib import Path

from tests.tidy.rules import violations


def main(arguments: list[str]) -> int:
    found = list(violations(Path(arguments[0]) if arguments else Path(__file__).resolve().parents[2]))
    print("\n".join(found) or "Source rules passed.")
    return 1 if found else 0


if __name__ == "__main__":
    gc.disable()  # syntax trees have many objects, but no cycles
    sys.exit(main(sys.argv[1:]))

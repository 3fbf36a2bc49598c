"""Collects the measurements of all rounds."""

from __future__ import annotations

import contextlib
import statistics
from collections import defaultdict
from typing import TYPE_CHECKING

from benchmarks._program import print_progress
from benchmarks.tsbs.systems import ServerFailed

if TYPE_CHECKING:
    from collections.abc import Iterator


class Results:
    """The samples by metric, row and cluster size. A row is a workload, often with its number of connections."""

    def __init__(self) -> None:
        self.samples: dict[str, dict[str, dict[int, list[float]]]] = defaultdict(lambda: defaultdict(dict))
        self.profiles: dict[str, list[tuple[str, float]]] = {}
        """The bytecodes per request of each function, in descending order, by workload and size."""
        self.failures: list[str] = []

    def add(self, row: str, size: int, **metrics: float) -> None:
        """Record one sample of each metric."""
        for metric, value in metrics.items():
            self.samples[metric][row].setdefault(size, []).append(value)

    def medians(self, metric: str, row: str) -> dict[int, float]:
        """Return the median for each size that was measured."""
        return {size: statistics.median(values) for size, values in self.samples.get(metric, {}).get(row, {}).items()}

    @contextlib.contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Announce a step, and record its failure instead of ending the run."""
        print_progress(name)
        try:
            yield
        except (ServerFailed, OSError, AssertionError) as error:  # wait_until raises AssertionError
            self.failures.append(f"{name}: {str(error) or type(error).__name__}")
            print_progress(f"FAILED: {self.failures[-1]}")

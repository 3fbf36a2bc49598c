"""Runs one scenario and reports the steps that led to a difference."""

from __future__ import annotations

import contextlib
import math
import random
import time
import traceback
from collections import Counter
from typing import TYPE_CHECKING, NamedTuple

from tests.model_based.checks import check
from tests.model_based.operations import Operations
from tests.model_based.partitioned import PartitionOperations
from tests.model_based.reference import Reference
from tests.model_based.simulated_system import simulated_system
from tests.model_based.system import Difference, running_system
from tests.model_based.thresholds import choose_thresholds

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.model_based.system import System

PARTITION_NODES = 5
"""A scenario of this size concentrates on partitions. Its nodes run in this process, with the real thresholds."""
_LOG_LINES = 80


class Scenario(NamedTuple):
    """Determines the steps and queries of a run. A run with more steps starts with the same steps."""

    seed: int
    nodes: int
    thresholds: str
    steps: int

    @property
    def alters(self) -> bool:
        """Whether the run changes fields and tags. Not every run does, because a rewrite removes older row versions."""
        return self.seed % 5 in (0, 2)

    def arguments(self) -> list[str]:
        return [word for name, value in self._asdict().items() for word in (f"--{name}", str(value))]


def run(
    scenario: Scenario, root: Path, deadline_s: float = math.inf, covered: Counter[str] | None = None
) -> Counter[str]:
    """Return how often each operation ran; raise Difference with a report. Stops early at a monotonic deadline.

    ``covered`` receives the situations that a scenario about partitions has checked.
    """
    trace: list[str] = []
    done: Counter[str] = Counter()
    reference, step = Reference(), 0
    try:
        with _started(scenario, root, reference, trace, Counter() if covered is None else covered) as (
            system,
            operations,
        ):
            while step < scenario.steps and time.monotonic() < deadline_s:
                step += 1
                trace.append(f"step {step}")
                for node in system.nodes:
                    node.disconnect()  # before the daemon closes an idle connection
                name, changed = operations.step()
                source = random.Random(f"{scenario.seed} {step}")
                check(source, reference, system, changed, everything=step % 50 == 0)
                done[name] += 1
    except Exception as error:
        problem = str(error) if isinstance(error, Difference) else traceback.format_exc()
        replay = " ".join(scenario._replace(steps=step).arguments())
        report = [*trace, *_logged_errors(root), f"FAILED at step {step}: {problem}"]
        raise Difference("\n".join([*report, f"replay: python -m tests.model_based {replay}"])) from None
    return done


@contextlib.contextmanager
def _started(
    scenario: Scenario, root: Path, reference: Reference, trace: list[str], covered: Counter[str]
) -> Iterator[tuple[System, Operations]]:
    source = random.Random(scenario.seed)
    if scenario.nodes == PARTITION_NODES:
        with simulated_system(root, scenario.nodes, trace) as system:
            yield system, PartitionOperations(source, reference, system, covered)
    else:
        thresholds = choose_thresholds(scenario.thresholds, scenario.seed)
        with running_system(root, scenario.nodes, thresholds, scenario.seed, trace) as system:
            real_sizes = scenario.thresholds == "real"
            yield system, Operations(source, reference, system, real_sizes=real_sizes, alters=scenario.alters)


def _logged_errors(root: Path) -> list[str]:
    """Return the last traceback in the log of each node."""
    lines = []
    for path in sorted(root.glob("*/log")):
        _, marker, rest = path.read_text().rpartition("Traceback (most recent call last)")
        if marker:
            # The daemon logs a traceback as a JSON string; the interpreter prints one as plain text.
            text = rest if rest.startswith(":\n") else rest.splitlines()[0].replace("\\n", "\n").replace('\\"', '"')
            lines += [f"log of {path.parent.name}:", *(marker + text).splitlines()[:_LOG_LINES]]
    return lines

"""A campaign, run inside the sandbox: rounds of load and faults, each followed by all checkers."""

from __future__ import annotations

import argparse
import json
import re
import shutil
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.fault.checks.health import check_health
from tests.fault.checks.links import check_link_reads
from tests.fault.checks.meta import check_declared, check_registers
from tests.fault.checks.moves import check_moves_stop
from tests.fault.checks.points import (
    check_deleted,
    check_equal,
    check_hidden,
    check_invented,
    check_lost,
    check_superseded,
)
from tests.fault.checks.pruning import check_pruned
from tests.fault.checks.service import (
    check_alive,
    check_available,
    check_bounded,
    check_counters,
    check_last,
    check_launches,
)
from tests.fault.checks.verdict import Verdict
from tests.fault.faults.nemesis import Nemesis
from tests.fault.faults.schedule import CLOCKS, KINDS, schedule
from tests.fault.machine import sandbox
from tests.fault.nodes.balancing import completed_moves, watch_until_quiet
from tests.fault.nodes.cluster import DIFFERENT, FaultCluster, Sampler
from tests.fault.nodes.observer import Observer
from tests.fault.workload.archive import Archive
from tests.fault.workload.current import CurrentWrites
from tests.fault.workload.history import History, read
from tests.fault.workload.load import Load
from tests.fault.workload.points import DAY_NS
from tests.live.released import released_environ

_PARTITION_TAGS = ("writer", "node", "writer", "s")
"""The partition tag of each round. Counts select a ``writer``, reads during a broken link a ``node``, deletes ``s``."""
_DISK_BYTES = 768 << 20
_IMAGES_BYTES = 8 << 30
_MEMORY_BYTES = 1 << 30
_FILES = 1_000
_WARM_UP_POINTS = 1_000
_WARM_UP_S = 120.0
_LONGEST_ROUND_S = 480.0
_APART_S = 3.0
"""The minimum time between a write and a write that must supersede it, if clocks were skewed.

It also applies in the following round, because versions may still be ahead of all clocks.
"""
_DISK_FULL_CODE = 10
"""The documented exit code of a daemon whose disk is full."""


class Campaign:
    """The cluster under test, and the report with the verdicts of every round."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self.arguments = arguments
        self.work = Path(arguments.work)
        self._versions_ahead = False
        self._moves = 0
        environ = released_environ() if arguments.scenario == "upgrade" else {}
        self.cluster = FaultCluster(self.work, _DISK_BYTES, arguments.broken, environ)
        self.report: dict[str, Any] = {"seed": arguments.seed, "nodes": arguments.nodes, "rounds": []}
        self._most_resident_bytes = _MEMORY_BYTES
        if arguments.memory:
            is_enforced = self.cluster.limit_memory(arguments.memory)
            self.report["memory"] = {"limit_mib": arguments.memory >> 20, "cgroup": is_enforced}
            self._most_resident_bytes = max(_MEMORY_BYTES, arguments.memory) if is_enforced else arguments.memory

    def run(self) -> None:
        """Run all rounds; the report is written after each."""
        arguments = self.arguments
        self.cluster.grow(arguments.nodes)
        supported = dict.fromkeys([*CLOCKS, "slow_disk"], self.cluster.can_preload)
        supported["delay"] = supported["slow_link"] = self.cluster.network.can_delay()
        supported["drain"] = arguments.nodes > arguments.replicas
        kinds = [kind for kind in arguments.kinds if supported.get(kind, True)]
        self.report["unsupported"] = [kind for kind in arguments.kinds if kind not in kinds]
        end_s = time.monotonic() + arguments.minutes * 60
        number = 0
        while True:
            # Only in rounds without clock faults is a later write guaranteed to supersede an earlier write.
            chosen = [kind for kind in kinds if kind not in CLOCKS or number % 3 == arguments.clock_round]
            faults = schedule(arguments.seed + number, chosen)
            archive = None
            if arguments.archive:
                archive = Archive(self.cluster, f"archive{number}", arguments.seed + number, arguments.replicas)
            faults = faults if archive is None else archive.aimed(faults)
            left_s = end_s - time.monotonic()
            length_s = min(arguments.round_s, left_s)

            def inject(nemesis: Nemesis, faults: Any = faults, length_s: float = length_s) -> None:
                nemesis.run(faults, time.monotonic() + length_s, arguments.most, self._is_ending)

            verdicts = self.round(number, inject, archive)
            number += 1
            end_s += arguments.quiet_s
            self.write_report()
            if any(not verdict.ok for verdict in verdicts) and not arguments.go_on:
                return
            if arguments.once or self._is_ending() or end_s - time.monotonic() < arguments.round_s / 2:
                return
            self.cluster.start()
            self.cluster.execute(f"DROP DATABASE f{number - 1} NOW")
            self.cluster.execute(f"DROP DATABASE current{number - 1} NOW")

    def _is_ending(self) -> bool:
        """Return True if a signal requested an early stop, with checks and a report."""
        return (self.work / sandbox.END_FILE).exists()

    def round(self, number: int, inject: Callable[[Nemesis], None], archive: Archive | None = None) -> list[Verdict]:
        """Run one round: apply load and call ``inject`` to inject faults, then heal, stop the nodes and check."""
        cluster, database = self.cluster, f"f{number}"
        base_ns = (time.time_ns() // DAY_NS - 4) * DAY_NS
        copies = min(self.arguments.replicas, len(cluster.nodes))
        is_partitioned = len(cluster.nodes) > copies and self.arguments.scenario != "upgrade"
        tag = _PARTITION_TAGS[number % len(_PARTITION_TAGS)] if is_partitioned else ""
        terms = f"DURATION 30d REPLICATION {copies} SHARD DURATION 1d" + (tag and f" PARTITION BY {tag}")
        cluster.execute(f"CREATE DATABASE {database} WITH {terms} NAME autogen")
        path = self.work / f"history{number}.jsonl"
        history = History(path)
        members = [node.number for node in cluster.nodes]
        nemesis = Nemesis(cluster.nodes, cluster.network, history, cluster.grow)
        load = Load(
            cluster.nodes,
            history,
            database,
            base_ns,
            self.arguments.seed + number,
            points_s=self.arguments.points_s,
            has_broken_link=lambda: bool(cluster.network.blocked),
        )
        sampler, observer = Sampler(cluster, history), Observer(cluster.nodes, history)
        current = CurrentWrites(cluster, f"current{number}", self.arguments.seed + number, copies)
        clients = [current] if archive is None else [current, archive]
        try:
            for client in clients:
                client.start()
            load.start()
            sampler.start()
            observer.start()
            self._warm_up(load)
            begun_s = time.monotonic()
            inject(nemesis)
            longest_s = begun_s + _LONGEST_ROUND_S
            while load.acknowledged < self.arguments.least_points and time.monotonic() < longest_s:
                if self._is_ending():
                    break
                time.sleep(0.2)
        finally:
            for client in clients:
                client.stop()
            load.stop()
            cluster.network.heal()
        nemesis.revive()
        healed_s = time.monotonic()
        # Replicas must converge automatically within this time.
        unsettled = cluster.settle(database, healed_s + self.arguments.settle_s)
        settled_s = time.monotonic() - healed_s
        observer.stop()
        verdicts = [client.finish() for client in clients]
        watch_until_quiet(cluster.nodes, history, self.arguments.quiet_s, healed_s + self.arguments.moves_s)
        sampler.stop()
        if tag:
            verdicts.append(check_pruned([node.query for node in cluster.nodes], database, tag))
        operations = cluster.last_operations(history, database, base_ns)
        owners, databases = cluster.owners(database), cluster.databases()
        cluster.stop(history)
        cluster.record_oom_kills(history)
        history.close()
        records = list(read(path))
        verdicts += self._check(number, records, load, owners, databases, operations, nemesis, members)
        verdicts.append(check_moves_stop(records, healed_s, self.arguments.moves_s))
        # The files cannot show a late convergence, because the nodes have kept running since the deadline.
        verdicts.append(Verdict("converged late", [unsettled] if DIFFERENT in unsettled else []))
        earlier_moves, self._moves = self._moves, completed_moves(self.work.glob("node*/log"))
        self.report["rounds"].append(
            {
                "round": number,
                "length_s": round(healed_s - begun_s, 1),
                "settled": not unsettled,
                "settled_s": round(settled_s, 1),
                "unsettled": unsettled,
                "faults": nemesis.faults,
                "moves": self._moves - earlier_moves,
                "kinds": nemesis.kinds,
                "clock_set": nemesis.clock_stepped,
                "verdicts": {one.name: {"ok": one.ok, "problems": one.problems, **one.figures} for one in verdicts},
            }
        )
        return verdicts

    @staticmethod
    def _warm_up(load: Load) -> None:
        """Wait for the first acknowledged points, because faults without load prove nothing."""
        deadline_s = time.monotonic() + _WARM_UP_S
        while time.monotonic() < deadline_s:
            if load.acknowledged > _WARM_UP_POINTS:
                return
            time.sleep(0.05)
        raise RuntimeError("the healthy cluster does not acknowledge the load: the run is void")

    def _check(
        self,
        number: int,
        history: list[dict[str, Any]],
        load: Load,
        owners: dict[int, list[int]],
        databases: dict[int, list[str]],
        operations: int,
        nemesis: Nemesis,
        members: list[int],
    ) -> list[Verdict]:
        cluster = self.cluster
        contents = cluster.contents(load.database)
        numbers = [node.number for node in cluster.nodes]
        verdicts = [
            check_lost(history, contents, everywhere=len(numbers) <= self.arguments.replicas),
            check_equal(contents, owners),
            check_hidden(history),
            check_link_reads(history, self.arguments.stale_s),
            check_invented(load.base_ns, load.issued, load.shared_issued, contents),
            check_registers(history),
            check_declared(history, databases),
            check_available(history, members, self.arguments.unavailable_s, self.arguments.replicas),
            check_launches(history, self.arguments.launch_s),
            check_counters(history),
            check_health(history, members, self.arguments.seen_s, self.arguments.cleared_s),
            check_bounded(history, self._most_resident_bytes, _FILES),
            check_last(history, numbers, operations),
            check_alive(history, frozenset({_DISK_FULL_CODE})),
        ]
        apart_s = _APART_S if nemesis.clock_stepped or self._versions_ahead else 0.0
        self._versions_ahead = nemesis.clock_stepped
        return [*verdicts, check_superseded(history, contents, apart_s=apart_s), check_deleted(history, contents)]

    def write_report(self) -> None:
        """Write ``report.json``."""
        (self.work / "report.json").write_text(json.dumps(self.report, indent=1))

    def close(self) -> None:
        """Thaw all disks and kill all nodes."""
        for node in self.cluster.nodes:
            node.disk.thaw()
        for node in self.cluster.nodes:
            if node.alive:
                node.kill()
        self.cluster.remove_control_groups()
        if self.arguments.keep:
            for node in self.cluster.nodes:
                shutil.copytree(node.disk.mount_point, node.root / "disk-copy", dirs_exist_ok=True)


def _size(text: str) -> int:
    """Parse a size such as ``512m`` or ``1g`` into bytes."""
    match = re.fullmatch(r"([1-9][0-9]*)([mg])", text.lower())
    if match is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not a size such as 512m or 1g")
    return int(match[1]) << (20 if match[2] == "m" else 30)


def parse(arguments: list[str]) -> argparse.Namespace:
    """Parse the command line of a campaign."""
    parser = argparse.ArgumentParser(prog="python -m tests.fault", description=__doc__)
    parser.add_argument("--minutes", type=float, default=5.0, help="length of the campaign without the last checks")
    parser.add_argument("--seed", type=int, default=1, help="seed of the schedule of faults")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--replicas", type=int, choices=(2, 3), default=3, help="the replication factor")
    parser.add_argument("--memory", type=_size, default=0, help="memory limit of each node, such as 512m")
    parser.add_argument("--round-s", type=float, default=240.0, help="seconds of load and faults before each check")
    parser.add_argument("--points-s", type=float, default=3000.0, help="target rate of points written a second")
    parser.add_argument("--most", type=int, default=1 << 30, help="most faults of a round")
    parser.add_argument("--least-points", type=int, default=0, help="least points of a round at quorum or all")
    parser.add_argument("--kinds", type=lambda text: text.split(","), default=list(KINDS), help="kinds of faults")
    parser.add_argument("--clock-round", type=int, default=2, help="which of three rounds has wrong clocks: 0, 1 or 2")
    parser.add_argument(
        "--unavailable-s", type=float, default=5.0, help="longest time without writes while a majority is healthy"
    )
    parser.add_argument("--seen-s", type=float, default=2.0, help="longest time until health pages report a fault")
    parser.add_argument("--cleared-s", type=float, default=5.0, help="longest time after the heal until they clear it")
    parser.add_argument("--launch-s", type=float, default=10.0, help="longest time until a restarted daemon listens")
    parser.add_argument("--stale-s", type=float, default=3.0, help="longest time of stale reads after a link breaks")
    parser.add_argument("--broken", default="", help="run a broken build: names of tests/fault/broken.py")
    parser.add_argument("--scenario", default="", help="run a scenario of faults/scenarios.py instead")
    parser.add_argument("--work", default="", help="directory for histories, logs and the report")
    parser.add_argument("--keep", action="store_true", help="keep the nodes' disks in the work directory")
    parser.add_argument("--settle-s", type=float, default=30.0, help="longest time from the heal to equal replicas")
    parser.add_argument("--moves-s", type=float, default=120.0, help="longest time from the heal to the last move")
    parser.add_argument("--quiet-s", type=float, default=15.0, help="how long no shard may move at the end of a round")
    parser.add_argument("--archive", action="store_true", help="also downsample old points and change their schema")
    parser.add_argument("--once", action="store_true", help="one round only")
    parser.add_argument("--go-on", action="store_true", help="continue after a round with a problem")
    return parser.parse_args(arguments)


def main() -> int:
    """Run a campaign inside the sandbox. Return 0 on success, 1 if a checker failed, or 2 if the run is invalid."""
    arguments = parse(sys.argv[1:])
    sandbox.enter(Path(arguments.work), _IMAGES_BYTES)
    campaign = Campaign(arguments)
    try:
        if arguments.scenario:
            from tests.fault.faults.scenarios import SCENARIOS

            campaign.cluster.grow(arguments.nodes)
            campaign.round(0, SCENARIOS[arguments.scenario])
        else:
            campaign.run()
    except Exception:
        campaign.report["void"] = traceback.format_exc()
        traceback.print_exc()
    finally:
        campaign.write_report()
        campaign.close()
    if "void" in campaign.report:
        return 2
    bad = any(not one["ok"] for done in campaign.report["rounds"] for one in done["verdicts"].values())
    return 1 if bad else 0


if __name__ == "__main__":
    sys.exit(main())

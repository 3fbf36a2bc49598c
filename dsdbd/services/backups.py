"""Takes the scheduled backups configured in ``[backup]``, by running `dsdb backup` on one node at a time.

Every node with a destination checks whether a backup is due (``meta/state/backups.py``). The metadata allows only one
node to start the backup and records the outcome, so a leader change or restart neither repeats nor skips a backup. The
command runs as a separate low-priority process, whose memory is released when it exits.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from pathlib import Path
from typing import TYPE_CHECKING

import structlog
from msgspec.structs import replace

from dsdbd.config.time_of_day import next_run_s, parse_time_of_day
from dsdbd.config.values import format_duration
from dsdbd.errors import DSDBError, MetaRejected, StartError
from dsdbd.meta.commands import RecordBackup
from dsdbd.meta.state import BackupRun
from dsdbd.meta.state.backups import Candidate, may_start_backup
from dsdbd.model.timestamps import format_rfc3339nano
from dsdbd.system.clock import until_next_period_s
from dsdbd.system.disk.directories import reject_unmounted
from dsdbd.system.process.interpreter import PARENT_VARIABLE, TOOLS_MODULE, module_command, module_environment
from dsdbd.text.bucket_address import is_bucket, parse_bucket

if TYPE_CHECKING:
    from collections.abc import Callable
    from contextlib import AbstractAsyncContextManager

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector

log = structlog.get_logger("backup")
_PERIOD_S = 2.0
_EARLY_S = 60.0
_BARRIER_TIMEOUT_S = 5.0
_TERMINATE_TIMEOUT_S = 3.0
_REPORT_BYTES = 8192
"""The number of trailing bytes of the backup command's error output that are retained."""
_MAX_PROBLEM_CHARACTERS = 500
_STAMP = re.compile(r"^\d{4}/\d\d/\d\d \d\d:\d\d:\d\d ")


class Backups:
    """A node's backup scheduler. ``open_api`` opens a socket that the backup command can use without credentials."""

    def __init__(
        self, node: LocalNode, detector: FailureDetector, open_api: Callable[[], AbstractAsyncContextManager[Path]]
    ) -> None:
        self._node = node
        self._detector = detector
        self._open_api = open_api
        self._settings = node.config.backup
        destination = self._settings.destination
        self._shown = str(parse_bucket(destination)) if is_bucket(destination) else destination

    async def run(self) -> None:
        """Start each backup that is due on this node, until cancelled. The first process does this for its host."""
        while self._node.config.host_process.is_first:
            if self._settings.destination:
                await asyncio.sleep(until_next_period_s(_PERIOD_S))
            else:
                await self._node.solitude.pause(_PERIOD_S)
            try:
                if not self._settings.destination:
                    await self._forget()
                elif self._may_start():
                    await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
                    if self._may_start():
                        await self._back_up()
            except DSDBError as error:
                log.warning("backup postponed", reason=error.message)

    async def _forget(self) -> None:
        """Clear this node's last backup record if its backups are now disabled, to avoid an overdue warning."""
        last = self._node.metadata.state.backup
        if last is not None and last.node == self._node.uuid:
            await self._node.metadata.propose(RecordBackup(None, last.begun_ns))

    def _may_start(self) -> bool:
        state, last = self._node.metadata.state, self._node.metadata.state.backup
        now_ns = self._detector.clocks.agreed_now_ns()
        has_shards = any(policy.shard_groups for one in state.databases.values() for policy in one.policies.values())
        if state.feature_level < 2 or now_ns is None or not has_shards:
            return False
        is_away = last is not None and (last.node not in self._node.members or self._detector.counts_as_down(last.node))
        interval_s = self._settings.quick_interval_s or self._settings.interval_s
        candidate = Candidate(self._node.uuid, self._shown, int(interval_s * 1e9), self._node.started_ns)
        if self._settings.time and last is not None:
            has_quick = bool(self._settings.quick_interval_s)
            due_ns = self._next_regular_ns(last.read_ns if has_quick else last.good_ns)
            candidate = candidate._replace(
                due_ns=min(due_ns, last.good_ns + candidate.interval_ns) if has_quick else due_ns
            )
        return may_start_backup(last, candidate, now_ns, is_away=is_away)

    def _next_regular_ns(self, last_ns: int) -> int:
        """Return when the regular backup after the one at ``last_ns`` is due."""
        settings = self._settings
        if not settings.time:
            return last_ns + int(settings.interval_s * 1e9)
        # A backup that began by another node's clock may seem to be slightly early.
        last_s = last_ns / 1e9 + min(_EARLY_S, settings.interval_s / 4)
        return int(next_run_s(parse_time_of_day(settings.time), settings.interval_s, last_s) * 1e9)

    async def _back_up(self) -> None:
        """Take a backup and record its start and end. Raises DSDBError if the metadata cannot be changed."""
        last, shown = self._node.metadata.state.backup, self._shown
        good_ns, read_ns = (0, 0) if last is None or last.destination != shown else (last.good_ns, last.read_ns)
        now_ns, interval_ns = self._node.clock.now_ns(), int(self._settings.interval_s * 1e9)
        is_quick = bool(self._settings.quick_interval_s) and now_ns < self._next_regular_ns(read_ns)
        # The previous backup's error continues to be reported until a backup succeeds.
        problem = last.problem if last is not None and last.node == self._node.uuid else ""
        begun = BackupRun(self._node.uuid, shown, interval_ns, now_ns, 0, problem, good_ns, read_ns)
        try:
            await self._node.metadata.propose(RecordBackup(begun, 0 if last is None else last.begun_ns))
        except MetaRejected:
            return  # another node started the backup first
        log.info("backup begun", destination=shown)
        problem = await self._run_backup_command(good_ns, is_quick=is_quick)
        ended = replace(begun, ended_ns=self._node.clock.now_ns(), problem=problem)
        if not problem:
            ended = replace(ended, good_ns=now_ns, read_ns=read_ns if is_quick else now_ns)
        while True:
            try:
                await self._node.metadata.propose(RecordBackup(ended, begun.begun_ns))
            except MetaRejected:
                return  # the backup took so long that another node has started a new one
            except DSDBError as error:
                log.warning("end of the backup not noted yet", reason=error.message)
                await asyncio.sleep(_PERIOD_S)
            else:
                return

    async def _run_backup_command(self, good_ns: int, *, is_quick: bool) -> str:
        """Run `dsdb backup`, and return an error message, or an empty string on success."""
        settings = self._settings
        try:
            if not is_bucket(settings.destination):
                await asyncio.to_thread(_require_directory, Path(settings.destination))
            args = ["-keep", str(settings.keep), "-rate", str(settings.rate_bytes)]
            if settings.quick_interval_s:
                args += ["-every", format_duration(settings.interval_s), *(["-quick"] if is_quick else [])]
            if good_ns:
                args += ["-after", format_rfc3339nano(good_ns)]
            async with self._open_api() as path:
                code, report = await _run(
                    [*module_command(TOOLS_MODULE), "backup", "-host", str(path), *args, settings.destination],
                    is_supervised=self._node.siblings.link is not None,
                )
        except DSDBError as error:
            code, report = 1, error.message
        except OSError as error:
            code, report = 1, f"cannot start the backup command: {error.strerror}"
        if code == 0:
            log.info("backup complete", destination=self._shown, report=_summary(report))
            return ""
        problem = f"\n{report}".rpartition("\nbackup: ")[2].strip() or f"the backup command exited with status {code}"
        log.error("backup failed", reason=problem)
        return problem[:_MAX_PROBLEM_CHARACTERS]


def _require_directory(path: Path) -> None:
    """Raise StartError if the destination directory does not exist or its disk is not mounted."""
    reject_unmounted([path])
    if not path.is_dir():
        raise StartError(f"directory {path} does not exist: mount its disk, or create it")


async def _run(args: list[str], *, is_supervised: bool = False) -> tuple[int, str]:
    """Run a command, and return its exit status and the end of its stderr. Cancellation terminates the command."""
    process = await asyncio.create_subprocess_exec(
        *args,
        env=module_environment() | ({PARENT_VARIABLE: str(os.getpid())} if is_supervised else {}),
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.DEVNULL,
        stderr=asyncio.subprocess.PIPE,
    )
    assert process.stderr is not None
    report = b""
    try:
        while piece := await process.stderr.read(_REPORT_BYTES):
            report = (report + piece)[-_REPORT_BYTES:]
        return await process.wait(), report.decode(errors="replace")
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.terminate()
            # The process removes its partial backup. If that takes too long, stop waiting and let it finish in the
            # background.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_TERMINATE_TIMEOUT_S):
                    await process.wait()


def _summary(report: str) -> str:
    """Return the line of a backup report that states how much was copied and verified."""
    lines = (_STAMP.sub("", line) for line in reversed(report.splitlines()))
    return next((line for line in lines if line.startswith("verified ")), "")

"""Wires up a node's services and manages its lifecycle from startup to shutdown.

The HTTP server starts before the node joins a cluster, so that a waiting node can report what it is waiting for.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from functools import cache, partial
from typing import TYPE_CHECKING, Any

import structlog

from dsdbd.cluster.clocks.version_clock import VersionClock
from dsdbd.cluster.disks.file_formats import use_new_formats
from dsdbd.cluster.disks.identity import Kind
from dsdbd.cluster.disks.lost import inherit_losses
from dsdbd.cluster.local_store import LocalStore
from dsdbd.cluster.membership.admission import Admission
from dsdbd.cluster.membership.applicant import Applicant
from dsdbd.cluster.membership.bootstrap import Bootstrap
from dsdbd.cluster.membership.cluster_files import ClusterFiles
from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
from dsdbd.cluster.membership.detection.own_slowness import resign_while_slow, time_disk
from dsdbd.cluster.membership.disk_memory import catch_up, query_peer_memory
from dsdbd.cluster.membership.meta_role import follow_setting
from dsdbd.cluster.membership.removal_watch import RemovalWatch
from dsdbd.cluster.membership.renaming.announcement import reject_second_process
from dsdbd.cluster.membership.renaming.copies import confirm_move, reject_replaced_original, report_step
from dsdbd.cluster.membership.renaming.member import Renaming
from dsdbd.cluster.membership.voters import Voters
from dsdbd.cluster.own_vote import OwnVote
from dsdbd.cluster.rpc.secret import secret_encoding_warning
from dsdbd.cluster.secrets.cluster_file import stale_file_advice
from dsdbd.cluster.secrets.invitations import Invitations
from dsdbd.cluster.secrets.keyring import Keyring
from dsdbd.coordinator.cluster_status import ClusterStatus
from dsdbd.coordinator.continuous.late_writes import LateWrites
from dsdbd.coordinator.events.commits import record_commit
from dsdbd.coordinator.events.exchange import EventExchange
from dsdbd.coordinator.events.journal import EventJournal
from dsdbd.coordinator.events.observer import ClusterObserver
from dsdbd.coordinator.health_checks import HealthChecks
from dsdbd.coordinator.metrics.activity import Activity
from dsdbd.coordinator.metrics.node_metrics import NodeMetrics
from dsdbd.coordinator.partitioning.advisor import PartitionAdvisor
from dsdbd.coordinator.reads.replica_health import ReplicaHealth
from dsdbd.coordinator.reads.select_executor import SelectExecutor
from dsdbd.coordinator.schema_changes.service import SchemaChanges
from dsdbd.coordinator.services import Services
from dsdbd.coordinator.writes.deletes import Deleter
from dsdbd.coordinator.writes.field_types import FieldTypes
from dsdbd.coordinator.writes.late_points import LatePoints
from dsdbd.coordinator.writes.local_writer import LocalWriter
from dsdbd.coordinator.writes.points_writer import PointsWriter
from dsdbd.coordinator.writes.replica_writer import ReplicaWriter
from dsdbd.errors import DSDBError
from dsdbd.http.apps import Applications
from dsdbd.http.network import Network
from dsdbd.inputs.intake import Intake
from dsdbd.inputs.listeners.service import Inputs
from dsdbd.model.line_protocol.parser import IS_COMPILED
from dsdbd.model.literal_lists import (
    LONG_PATTERNS,
)
from dsdbd.pgsql.listener import PgsqlListener
from dsdbd.query_tracking.query_stats import QueryStats
from dsdbd.query_tracking.running_queries import RunningQueries
from dsdbd.query_tracking.stats_history import current_day, keep_history, save_history
from dsdbd.replication.handoff.service import HintedHandoff
from dsdbd.replication.repair.scrub import Scrub
from dsdbd.replication.repair.service import AntiEntropy
from dsdbd.replication.repair.tombstone_grace import TombstoneGrace
from dsdbd.replication.takeovers import PendingTakeovers
from dsdbd.replication.transfer.older_copies import OlderCopies
from dsdbd.replication.transfer.receiver import ShardReceiver
from dsdbd.replication.transfer.restoration import LostReplicas
from dsdbd.replication.transfer.shard_cleanup import ShardCleanup
from dsdbd.services.auth_requirement import watch_authentication
from dsdbd.services.backups import Backups
from dsdbd.services.continuous_queries import ContinuousQueries
from dsdbd.services.downsampling import Downsampling
from dsdbd.services.dropped_cleanup import DroppedCleanup
from dsdbd.services.leader_job import transfer_leadership_on_shutdown
from dsdbd.services.monitor import Monitor
from dsdbd.services.placement.balancer import Balancer
from dsdbd.services.placement.process_count import ProcessCount
from dsdbd.services.placement.removals import Removals
from dsdbd.services.placement.replication_factor import ReplicationFactor
from dsdbd.services.placement.unknown_shards import UnknownShards
from dsdbd.services.placement.votes import Votes
from dsdbd.services.precreation import Precreation
from dsdbd.services.retention import Retention
from dsdbd.services.saturation import Saturation
from dsdbd.services.size_retention import SizeRetention
from dsdbd.services.subscriptions import Subscriptions
from dsdbd.sql.engine import SqlEngine
from dsdbd.startup import process, supervised
from dsdbd.startup.local_node import create_local_node
from dsdbd.startup.member import become_member, check_single_node_join, warn_of_open_access
from dsdbd.startup.provisioning import Provisioning
from dsdbd.startup.published_address import publish_address
from dsdbd.startup.reload import ConfigReloader
from dsdbd.startup.service import service_process, start_logging
from dsdbd.startup.storage import check_directories, monitor_disks, open_handoff, open_store
from dsdbd.system.disk.temp_dir import ensure_temp_dir
from dsdbd.system.memory.idle_memory import shrink_when_idle
from dsdbd.system.memory.memory_budget import Share
from dsdbd.system.process import service_manager
from dsdbd.system.process.compiled_modules import compiled_module_warnings
from dsdbd.system.tls.renewal import Certificates

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Mapping

    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.config import Config
    from dsdbd.coordinator.writes.points_writer import Forward
    from dsdbd.services.leader_job import LeaderJob
    from dsdbd.startup.command_line import Invocation
    from dsdbd.system.process.supervision import SupervisorLink

log = structlog.get_logger("daemon")
_STOP_TIMEOUT_S = 25.0
_SHUTDOWN_FLUSH_TIMEOUT_S = 5.0
"""The part of the shutdown timeout that is reserved for flushing in-memory rows to disk.

Unflushed rows are replayed from the WAL at startup.
"""


def run(invocation: Invocation, config: Config) -> int:
    """Run this process as a node until it stops, and return the exit code. Raises DSDBError on a fatal error."""
    start_logging(config)
    with service_process(invocation, config):
        return process.run(invocation, config, partial(serve, partial(process.read_config, invocation), os.environ))


def run_supervised(
    invocation: Invocation, config: Config, read_config: Callable[[], Config], link: SupervisorLink
) -> int:
    """Run a node as one process of a service, and return the exit code. Raises DSDBError on a fatal error."""
    start_logging(config)
    return process.run(invocation, config, partial(serve, read_config, os.environ, link=link))


def create_services(node: LocalNode, marks: DiskMarks, forward: Forward | None = None) -> Services:
    """Create all services of a node and wire up their dependencies.

    ``forward`` is called with the written points that must be sent to subscriptions.
    """
    _register_callbacks(node)
    storage = LocalStore(node, marks)
    detector = FailureDetector(node, marks)
    versions = VersionClock(node, detector.clocks)
    grace = TombstoneGrace(node, detector)
    handoff = HintedHandoff(node, detector)
    takeovers = PendingTakeovers(node)
    repair = AntiEntropy(node, storage, versions, detector, handoff, takeovers, grace)
    transfer = ShardReceiver(node, storage, versions, detector, repair.puller, takeovers)
    local_writer = LocalWriter(node, storage, repair)
    replicas = ReplicaWriter(node, versions, detector, handoff, local_writer)
    reader = SelectExecutor(node, storage, ReplicaHealth(node, storage, detector, repair.verdict), repair)
    field_types = FieldTypes(node, reader)
    partitions = PartitionAdvisor(node, reader.cluster)
    late = LatePoints(node, detector, reader.cluster)
    writer = PointsWriter(
        node, storage, versions, detector, handoff, local_writer, replicas, field_types, partitions, late, forward
    )
    deleter = Deleter(node, storage, versions, detector, handoff, repair, reader, field_types, writer.admission.known)
    cluster_files = ClusterFiles(node, detector)
    voters, keyring = Voters(node), Keyring(node)
    health = HealthChecks(node, storage, detector, cluster_files)
    queries = RunningQueries(node.siblings.number if node.siblings.link else 0)
    activity = Activity(node, writer, queries)
    return Services(
        node=node,
        marks=marks,
        storage=storage,
        detector=detector,
        versions=versions,
        grace=grace,
        handoff=handoff,
        repair=repair,
        transfer=transfer,
        lost_replicas=LostReplicas(node, marks, takeovers),
        cluster_files=cluster_files,
        own_vote=OwnVote(node, marks),
        voters=voters,
        membership=Admission(node, detector, voters, keyring),
        invitations=Invitations(node),
        keyring=keyring,
        writer=writer,
        late_writes=LateWrites(node),
        event_exchange=EventExchange(node, detector),
        event_journal=EventJournal(node),
        deleter=deleter,
        schema_changes=SchemaChanges(node, detector, handoff, repair, reader, replicas, writer, deleter, field_types),
        reader=reader,
        queries=queries,
        query_stats=QueryStats(node.clock.monotonic_s, current_day(node)),
        health=health,
        activity=activity,
        status=ClusterStatus(node, detector, handoff, transfer, health, activity, repair),
        figures=NodeMetrics(node, storage, detector, writer.stats, queries),
    )


def _register_callbacks(node: LocalNode) -> None:
    node.memory.track(Share.CACHES, LONG_PATTERNS.size_bytes)
    node.memory.on_pressure(LONG_PATTERNS.clear)
    node.metadata.on_commit = partial(record_commit, node)


def leader_jobs(services: Services) -> list[LeaderJob]:
    """Return the enabled background jobs that this node runs while it is the meta leader."""
    node, storage, detector = services.node, services.storage, services.detector
    config = node.config
    jobs: list[LeaderJob] = [
        ReplicationFactor(node, detector, services.repair),
        Balancer(services),
        DroppedCleanup(node, storage, detector),
        Downsampling(services),
        Votes(node, detector, services.voters),
        Removals(node, detector, services.membership),
    ]
    if config.retention.enabled:
        jobs += [Retention(node, detector), SizeRetention(node, detector)]
    if config.shard_precreation.enabled:
        jobs.append(Precreation(node, detector, services.writer.partitions))
    if config.continuous_queries.enabled:
        jobs.append(ContinuousQueries(services))
    return jobs


async def serve(
    read_config: Callable[[], Config],
    environ: Mapping[str, str],
    config: Config,
    marks: DiskMarks,
    on_created: Callable[[Services], None] = lambda _: None,
    link: SupervisorLink | None = None,
) -> None:
    """Run the node until it receives a termination signal or a fatal error is raised.

    ``read_config`` is called to reload the configuration. ``on_created`` receives the services before they start.
    """
    if not IS_COMPILED:
        log.warning("compiled reader of line protocol is missing, writes take many times the processor time")
    node = await create_local_node(config, marks, link)
    provisioning = Provisioning(node, environ)
    node.health.register_warnings("compiled", cache(compiled_module_warnings))
    subscriptions = Subscriptions(node) if config.subscriber.enabled else None
    services = create_services(node, marks, None if subscriptions is None else subscriptions.forward)
    on_created(services)
    intake = Intake(node, services.writer)
    inputs = Inputs(node, intake)
    network, certificates = _bind(node, inputs)
    # Touch the directories only after binding the ports, because another process may be using them.
    await _open_directories(services)
    reloading = ConfigReloader(node, read_config, certificates.request_reload)
    _handle_signals(node, reloading)
    sql = SqlEngine(services)
    applications = Applications(services, intake, sql)
    pgsql = PgsqlListener(node, sql, applications.auth, applications.catch_up, network.client_tls)
    tasks: list[asyncio.Task[None]] = []
    try:
        await network.start(applications)
        await pgsql.start()
        node.progress.on_change = lambda message: _notify_service_manager(service_manager.status("waiting: " + message))
        status = service_manager.status("serving HTTP; joining the cluster")
        _notify_service_manager(service_manager.READY + "\n" + status)
        work = {
            "live": _run_member(services, network, applications, inputs, provisioning),
            "loop-lag": node.loop_lag.watch(node.idleness),
            "activity": services.activity.run(),
            "detector": services.detector.run(),
            "events": services.event_journal.run(),
            "resigning": resign_while_slow(node, services.detector.slowness),
            "disks": node.disks.watch(node.idleness.pause),
            "reloading": reloading.run(),
            "certificates": certificates.run(),
            **({} if link is None else {"reports": supervised.report_state(services, link)}),
        }
        tasks = [asyncio.create_task(coroutine, name=name) for name, coroutine in work.items()]
        await _wait_for_shutdown(node, tasks)
    finally:
        _notify_service_manager(service_manager.STOPPING)
        services.event_journal.record_stop(sys.exception())
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_STOP_TIMEOUT_S):
                await _stop(services, network, inputs, pgsql, subscriptions, tasks)
                await asyncio.to_thread(marks.renew)
        sql.close()
        log.info("stopped")


def _bind(node: LocalNode, inputs: Inputs) -> tuple[Network, Certificates]:
    """Bind the addresses of the input listeners and the HTTP servers, which share their certificates."""
    certificates = Certificates(node.peers.security)
    # Bind the input listeners first, so that an optional listener cannot take one of their ports.
    inputs.bind(certificates)
    network = Network(node.config, node.peers.security, certificates, node.siblings.link)
    network.bind()
    if node.config.host_process.is_first:
        publish_address(node.config)
    node.statistics.register_tagged("certificate", certificates.statistics)
    node.health.register_warnings("configuration", certificates.problems)
    return network, certificates


async def _open_directories(services: Services) -> None:
    """Check that the directories belong to this node and are current, and open the hint queues."""
    node, marks = services.node, services.marks
    await check_directories(node)
    if node.identity is None:
        await asyncio.to_thread(marks.reject_foreign_directories)
    else:
        await asyncio.to_thread(marks.load, node.identity)
        memory = await query_peer_memory(node, marks)
        await reject_second_process(node, memory.addresses)
        if memory.addresses and node.addresses.tcp not in memory.addresses:
            await reject_replaced_original(node, marks)
        node.known_at = memory.addresses
        await asyncio.to_thread(marks.open, node.identity, 0 if node.awaited_peers else memory.number)
        await services.own_vote.yield_to_recovery(memory.recovered_ns)
    await asyncio.to_thread(ensure_temp_dir, node.config.meta.dir / ".temp")
    if Kind.HH not in marks.problems:
        await open_handoff(services)


def _data_jobs(services: Services) -> list[Coroutine[None, None, None]]:
    return [
        services.repair.run(),
        services.transfer.run(),
        services.lost_replicas.run(),
        ProcessCount(services).run(),
        Saturation(services.node).run(),
        Scrub(services.node, services.storage).run(),
        time_disk(services.node, lambda: services.storage.opened, services.detector.slowness),
    ]


def _bootstrap(node: LocalNode) -> Bootstrap:
    meta_dir = node.config.meta.dir
    return Bootstrap(
        meta_dir=meta_dir,
        uuid=node.uuid,
        addresses=node.addresses,
        join=node.join,
        peers=node.peers,
        progress=node.progress,
        applicant=Applicant(node),
        may_found=node.may_found,
        process=node.config.host_process,
        replaces_lost_node=node.config.cluster.replace_lost_node,
        is_patient=node.config.cluster_file is not None,
        secret_note=secret_encoding_warning(node.config.meta.cluster_secret_file, meta_dir) or stale_file_advice(node),
    )


def _log_ignored_join(node: LocalNode) -> None:
    if node.join and node.config.host_process.is_first and node.config.cluster_file is None:
        log.info(
            "-join is ignored: this node belongs to a cluster", cluster_id=node.cluster_id, join=",".join(node.join)
        )


async def _run_member(
    services: Services, network: Network, applications: Applications, inputs: Inputs, provisioning: Provisioning
) -> None:
    """Join the cluster and run the background tasks of a member, until cancelled or until an error occurs."""
    node, marks, detector, bootstrap = services.node, services.marks, services.detector, _bootstrap(services.node)
    if node.identity is None:
        # Store nothing until the node has an identity, so that every data directory can be attributed to a node.
        node.identity = await bootstrap.choose()
        await asyncio.to_thread(marks.open, node.identity)
    elif node.identity.tcp_addr == node.addresses.tcp:
        _log_ignored_join(node)
    await confirm_move(node, marks)
    await services.event_journal.open()
    async with asyncio.TaskGroup() as group:
        # Run these concurrently: WAL recovery can be slow, and a failure to open the store must not wait for an
        # election.
        if marks.has_storage and not marks.refill:
            group.create_task(open_store(services))
        group.create_task(become_member(node, services.own_vote, network, bootstrap, provisioning))
    log.info("ready", cluster_id=node.cluster_id, meta_id=node.identity.meta_id, data_id=node.data_id)
    _notify_service_manager(service_manager.status(f"member of cluster {node.cluster_id}"))
    await inputs.start(lambda destination: network.connections_of(applications.build_put(destination)))
    async with asyncio.TaskGroup() as group:
        for work in (
            services.membership.sweep(),
            services.cluster_files.run(),
            services.reader.health.metadata.run(),
            services.late_writes.run(),
            services.event_exchange.run(),
            keep_history(node, services.query_stats),
            ClusterObserver(node, detector).run(),
            applications.descriptions.run(),
            services.schema_changes.run(),
            RemovalWatch(node, detector, services.own_vote).run(),
            ShardCleanup(node, services.storage, detector).run(),
            OlderCopies(node, services.storage, detector, services.transfer.wake).run(),
            inherit_losses(node, services.storage.losses, detector.is_down),
            *(_data_jobs(services) if node.config.data.enabled else ()),
            *(job.run() for job in leader_jobs(services)),
            Backups(node, detector, applications.open_for_backups).run(),
            UnknownShards(node, services.storage, services.writer, services.deleter).run(),
            Monitor(node, services.storage, services.figures, services.writer).run(),
            provisioning.create_missing_admin(),
            warn_of_open_access(node),
            watch_authentication(node),
            use_new_formats(node),
            Renaming(node, marks, services.own_vote, bootstrap).run(),
            follow_setting(node, services.membership),
            monitor_disks(services),
            shrink_when_idle(node.idleness),
            catch_up(node, marks),
            check_single_node_join(node),
        ):
            group.create_task(work)


async def _wait_for_shutdown(node: LocalNode, tasks: list[asyncio.Task[None]]) -> None:
    """Wait for a termination signal, or raise the fatal error that stops the daemon.

    The signal handler resolves the future ``node.fatal`` with None.
    """
    waiting: list[asyncio.Future[Any]] = [node.fatal, *tasks]
    await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
    if node.fatal.done():
        error = node.fatal.result()
        if error is not None:
            raise error
        return
    for task in tasks:
        if task.done():
            try:
                task.result()
            except ExceptionGroup as group:
                first = _primary_error(group)
                raise first from first.__cause__


def _primary_error(group: ExceptionGroup[Exception]) -> Exception:
    """Return the error that stopped a task group, preferring a DSDBError over unexpected exceptions."""
    first = group.exceptions[0]
    for error in group.exceptions:
        if isinstance(error, DSDBError):
            first = error
            break
    return _primary_error(first) if isinstance(first, ExceptionGroup) else first


def _handle_signals(node: LocalNode, reloading: ConfigReloader) -> None:
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, _on_signal, node)
    loop.add_signal_handler(signal.SIGHUP, reloading.request)


def _on_signal(node: LocalNode) -> None:
    """Shut down cleanly on the first signal, and exit immediately on the second signal."""
    if node.fatal.done():
        if node.siblings.link is not None:
            return  # Ctrl+C reaches a process both directly and through the supervisor, which counts the signals.
        os._exit(1)
    log.info("stopping")
    node.fatal.set_result(None)


async def _stop(
    services: Services,
    network: Network,
    inputs: Inputs,
    pgsql: PgsqlListener,
    subscriptions: Subscriptions | None,
    tasks: list[asyncio.Task[None]],
) -> None:
    """Shut down in order: leadership, listeners, background tasks, pending writes, Raft, and then the store."""
    node, store = services.node, services.storage.opened
    if node.siblings.link is not None:
        await inputs.stop()
        await supervised.leave(node, node.siblings.link)
    await transfer_leadership_on_shutdown(node)
    node.metadata.stop_waiting()
    await asyncio.gather(network.stop(), inputs.stop(), pgsql.stop(), services.event_exchange.hand_over())
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    await services.writer.finish()
    await report_step(node, services.marks)
    if subscriptions is not None:
        await subscriptions.stop()
    if services.handoff.is_open:
        await services.handoff.close()
    if node.metadata.backend is not None:
        await node.metadata.backend.stop()
    if store is not None:
        await asyncio.to_thread(store.close, _SHUTDOWN_FLUSH_TIMEOUT_S)
        await asyncio.to_thread(services.late_writes.checkpoint, is_final=True)
    await services.event_journal.close()
    await save_history(node, services.query_stats)
    await node.peers.close()


def _notify_service_manager(state: str) -> None:
    service_manager.notify(state, os.environ)

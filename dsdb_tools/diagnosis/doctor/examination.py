"""Runs every check of `dsdb doctor`."""

from __future__ import annotations

import contextlib
import os
import pwd
from pathlib import Path
from typing import TYPE_CHECKING

from dsdb_cli.errors import ConnectionFailed
from dsdb_cli.server.client import Client
from dsdb_cli.server.endpoint import Endpoint
from dsdb_tools.diagnosis.doctor.address_checks import (
    WILDCARDS,
    BindAddress,
    bind_addresses,
    name_findings,
    port_findings,
)
from dsdb_tools.diagnosis.doctor.directory_checks import directory_findings
from dsdb_tools.diagnosis.doctor.findings import Finding, Urgency, judged
from dsdb_tools.diagnosis.doctor.host_checks import host_findings
from dsdb_tools.diagnosis.doctor.peer_checks import known_peers, peer_findings
from dsdb_tools.diagnosis.local_config import is_of_service, machine_config
from dsdb_tools.diagnosis.processes import (
    account_of,
    listening_sockets,
    node_process,
    visible_processes,
    with_service_sockets,
)
from dsdbd.cluster.disks.marks import DiskMarks
from dsdbd.cluster.membership.applicant import may_apply
from dsdbd.cluster.rpc.secret import FILE_NAME, is_on_loopback, read_secret
from dsdbd.config import HostProcess, directories_of, readable_secret_warnings, split_address
from dsdbd.config.processes import process_config, process_count, stored_processes
from dsdbd.errors import ConfigError, SecretError, StartError
from dsdbd.meta.identity import load_identity
from dsdbd.system.disk.directories import PROCESSES_DIR
from dsdbd.system.installation.config_discovery import ACCOUNT, find_service

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from dsdb_tools.diagnosis.flags import DoctorOptions
    from dsdb_tools.diagnosis.processes import Account, ListeningSocket, Process
    from dsdbd.config import Config

_NEEDED = "no errors"
_TIMEOUT_S = 3.0


def examine(options: DoctorOptions, environ: Mapping[str, str]) -> tuple[list[Finding], bool]:
    """Run the checks of `dsdb doctor`, and return their results and whether the configuration is valid.

    If the configuration is invalid, only the host checks are run.
    """
    service = find_service(options.config, environ)
    if service is not None and service.is_hidden:
        hidden = Finding(
            Urgency.WARN, "configuration", "not readable by this user", "readable", "run: sudo dsdb doctor"
        )
        return [hidden, *host_findings(None, None)], True
    try:
        config = machine_config(options.config, options.flags, environ)
        further = _further_processes(config)
    except ConfigError as error:
        mistakes = [
            Finding(Urgency.FAIL, "configuration", "an error", _NEEDED, line) for line in error.message.splitlines()
        ]
        return [*mistakes, *host_findings(None, None)], False
    return list(_findings(config, further)), True


def _further_processes(config: Config) -> list[Config]:
    """Return the configurations of the processes after the first, including surplus ones. Raises ConfigError."""
    count = process_count(config)
    numbers = sorted({*range(2, count + 1), *stored_processes(config)})
    return [process_config(config, HostProcess(number, count)) for number in numbers]


def _findings(config: Config, further: list[Config]) -> Iterator[Finding]:
    directories = directories_of(config)
    processes = visible_processes()
    node = node_process(processes, directories.values())
    if node is not None and (further or (config.meta.dir / PROCESSES_DIR).exists()):
        node = with_service_sockets(node, processes)
    addresses = bind_addresses(config) + [
        BindAddress(f"process-base-port + {one.host_process.number}", one.bind_address, is_udp=False) for one in further
    ]
    sockets = listening_sockets()
    answers = config.http.enabled and _node_responds(config)
    peers = known_peers(config)
    account = _account(config, node, sockets if answers else ())
    if node is not None and config.http.enabled:
        yield judged(
            "this node",
            f"process {node.pid} {'responds' if answers else 'does not respond'}",
            f"a response within {_TIMEOUT_S:g} s",
            f"check whether it is stopped or waiting for a disk (ps -p {node.pid} -o stat,wchan), and check its log",
            urgency=None if answers else Urgency.FAIL,
        )
    for subject, findings in (
        ("configuration", _settings(config, peers)),
        ("directories", directory_findings(directories, config.data.reserve_bytes, account)),
        *(("stored points", _stored_points(one)) for one in (config, *further)),
        ("ports", port_findings(addresses, sockets, processes, node, answers=answers)),
        ("names", name_findings(config, peers)),
        ("machine", host_findings(config, None if node is None else node.pid)),
        ("other nodes", peer_findings(peers)),
    ):
        try:
            yield from findings
        except OSError as error:
            measured = f"check incomplete: {error.filename or ''} {error.strerror}"
            yield Finding(Urgency.WARN, subject, measured, "all", "run 'dsdb doctor' as root to see more")


def _stored_points(config: Config) -> Iterator[Finding]:
    """Yield a failed check for each directory whose existing data would prevent this node from starting."""
    marks = DiskMarks(config, frozenset())
    try:
        identity = load_identity(config.meta.dir)
        if identity is None:
            marks.reject_foreign_directories()
        problems = [] if identity is None else marks.foreign_directories(identity)
    except StartError as error:
        if isinstance(error.__cause__, OSError):
            return  # The directory check reports this error.
        problems = [marks.with_import_advice(error.message)]
    for problem in problems:
        yield Finding(Urgency.FAIL, "stored points", "not usable by this node", "this node's own directories", problem)


def _settings(config: Config, peers: list[str]) -> Iterator[Finding]:
    """Yield the warnings about the configuration and its secrets that the node would log at startup."""
    subject = "configuration"
    yield Finding(Urgency.PASS, subject, str(config.source or "built-in defaults"), _NEEDED)
    for event, values in config.warnings:
        advice = f"{event}: {', '.join(filter(None, values.values()))}"
        yield Finding(Urgency.WARN, subject, "a warning", _NEEDED, advice)
    for warning in readable_secret_warnings(config):
        yield Finding(Urgency.WARN, subject, "a world-readable secret", _NEEDED, warning)
    yield from _secret(config, peers)


def _secret(config: Config, peers: list[str]) -> Iterator[Finding]:
    """Yield any problem with the cluster secret. Nothing is reported if this user cannot read the file."""
    if config.cluster_secret:
        return
    path = config.meta.cluster_secret_file or config.meta.dir / FILE_NAME
    subject, needed = "cluster secret", "the secret that the other nodes use"
    try:
        path.stat()
        if os.access(path, os.R_OK):
            read_secret(path)
    except SecretError as error:
        yield Finding(Urgency.FAIL, subject, "not usable", needed, error.message)
    except FileNotFoundError:
        from_file = config.cluster_file is not None and config.cluster_file.secret
        if peers and not from_file and not is_on_loopback(config) and not (config.invitation or may_apply(config)):
            advice = f"copy {FILE_NAME} from the metadata directory of a member to {path} (mode 0600)"
            yield Finding(Urgency.FAIL, subject, "missing", needed, advice)
    except PermissionError:
        pass


def _account(config: Config, node: Process | None, sockets: Iterable[ListeningSocket]) -> Account:
    """Return the operating system account that runs the node.

    This is the owner of the node's process or socket, the service account, or the current user.
    """
    if node is not None:
        return account_of(Path(f"/proc/{node.pid}").stat().st_uid)
    port = split_address(config.http.bind_address)[1]
    for one in sockets:
        if one.port == port and not one.is_udp:
            return account_of(one.uid)
    if is_of_service(config):
        with contextlib.suppress(KeyError):
            return account_of(pwd.getpwnam(ACCOUNT).pw_uid)
    return account_of(os.geteuid())


def _node_responds(config: Config) -> bool:
    """Return True if a node responds at the API address, even if this user cannot see its process."""
    host, port = split_address(config.http.bind_address)
    use_tls = config.http.https_enabled
    client = Client(Endpoint("localhost" if host in WILDCARDS else host, port, use_tls, unsafe_ssl=use_tls))
    try:
        answer = client.open("GET", "/ping", timeout_s=_TIMEOUT_S)
        return "X-DSDB-Version" in answer.headers
    except ConnectionFailed:
        return False
    finally:
        client.close()

"""Collects the diagnostic files for `dsdb report` from a node and from the local host, and writes the archive."""

from __future__ import annotations

import dataclasses
import functools
import io
import os
import socket
import tarfile
import time
import zipfile
from collections.abc import Mapping
from typing import TYPE_CHECKING
from urllib.parse import urlencode

import msgspec

from dsdb_cli.errors import BadResponse, ConnectionFailed, NeedsTls, ShellError
from dsdb_cli.output.table import size_text, table_lines
from dsdb_cli.server.client import Client
from dsdb_cli.server.connect import open_client
from dsdb_cli.server.endpoint import DEFAULT_PORT
from dsdb_tools.diagnosis.local_config import machine_config
from dsdb_tools.diagnosis.report.log_file import last_lines
from dsdb_tools.diagnosis.report.log_privacy import anonymize_audit
from dsdb_tools.diagnosis.report.privacy import Pseudonyms, clean_file, without_secrets
from dsdbd.cluster.rpc.secret import is_loopback
from dsdbd.config import Flags, changed_settings, load_config, render_config, split_address
from dsdbd.diagnostics.node_files import LOG, host_files, node_files
from dsdbd.errors import ConfigError, CorruptData
from dsdbd.meta.state.meta_state import INTERNAL_DATABASE
from dsdbd.meta.stored_metadata import read_metadata
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path
    from typing import BinaryIO

    from dsdb_tools.diagnosis.flags import ReportOptions
    from dsdbd.config import Config

_TIMEOUT_S = 60.0
_TAR = (".tar.gz", ".tgz")
CONTENTS = "contents.txt"
NODE_FILES_PATH = "/debug/report"
_PAGES = {
    "status.json": "/cluster/status",
    "nodes.json": "/cluster/nodes",
    "health.json": "/health",
    "metrics.txt": "/metrics",
    "stats.json": "/debug/vars",
    **{
        f"{name}.json": "/query?" + urlencode({"q": f"SHOW {name.upper()}"})
        for name in ("diagnostics", "queries", "shards")
    },
}
_ABOUT = {
    "status.json": "the cluster: nodes, leader, problems",
    "nodes.json": "shards and pending transfers of each node",
    "health.json": "the node's failed health checks",
    "metrics.txt": "/metrics",
    "stats.json": "SHOW STATS, and the sizes of databases and shards",
    "diagnostics.json": "SHOW DIAGNOSTICS",
    "queries.json": "running queries",
    "shards.json": "SHOW SHARDS",
    "configuration.toml": "the effective configuration",
    "changed-settings.txt": "settings that differ from the defaults",
    "configuration-mistakes.txt": "why the configuration cannot be used",
    "disks.json": "directories with their disks, owners and sizes",
    "machine.json": "operating system, CPUs, memory, limits",
    "versions.json": "DSDB, Python, libraries",
    LOG: "the end of the daemon log, without the access log",
    "log-file.jsonl": "the local log file, including earlier runs",
}
_OMISSIONS_NOTE = """\
Omitted from all files: passwords, tokens, keys, points, literals in statements, and the access log.
Names and addresses are"""


def names_of_node(client: Client) -> dict[str, set[str]]:
    """Return the host, user, database and measurement names from a running node. Raises ShellError on failure."""

    def listed(statement: str, database: str = "") -> set[str]:
        response = client.query(statement, database=database, timeout_s=_TIMEOUT_S)
        if error := response.first_error():
            raise ShellError(f"-anonymous: cannot list the names to anonymize: {error}")
        return set(response.first_column())

    # This statement and the following requests require administrator privileges.
    users = listed("SHOW USERS")
    users.update(client.query("SHOW TOKENS", timeout_s=_TIMEOUT_S).first_column())  # Earlier releases have none.
    databases = listed("SHOW DATABASES") - {INTERNAL_DATABASE}
    _, status = client.get_document("/cluster/status", _TIMEOUT_S)
    nodes = status.get("nodes", ()) if isinstance(status, Mapping) else ()
    return {
        "host": {socket.gethostname(), *(str(row["host"]) for row in nodes)},
        "user": users,
        "database": databases,
        "measurement": {name for database in databases for name in listed("SHOW MEASUREMENTS", database)},
    }


def stored_names(meta_dir: Path) -> dict[str, set[str]]:
    """Return the names to anonymize, from a stopped node's metadata. Raises ShellError if it cannot be read."""
    try:
        state = read_metadata(meta_dir).state
    except OSError as error:
        raise ShellError(f"-anonymous: cannot read {error.filename}: {error.strerror}") from error
    except CorruptData as error:
        raise ShellError(
            f"-anonymous: cannot read the stored metadata to find the names to anonymize: {error.message}"
        ) from error
    databases = [database for name, database in state.databases.items() if name != INTERNAL_DATABASE]
    policies = [policy for database in databases for policy in database.policies.values()]
    return {
        "host": {socket.gethostname(), *(split_address(node.tcp_addr)[0] for node in state.nodes)},
        "user": {*state.users, *state.tokens},
        "database": {database.name for database in databases},
        "measurement": {name for policy in policies for name, _ in policy.schema.items()},
    }


def write_archive(path: Path, file: BinaryIO, texts: Mapping[str, str]) -> None:
    """Write ``texts`` to ``file`` as an archive. ``path`` determines the format and the top-level directory."""
    directory = path.name.split(".")[0] or "report"
    if not path.name.lower().endswith(_TAR):
        with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
            for name, text in texts.items():
                archive.writestr(f"{directory}/{name}", text)
        return
    with tarfile.open(fileobj=file, mode="w:gz") as archive:
        for name, text in texts.items():
            content = text.encode()
            entry = tarfile.TarInfo(f"{directory}/{name}")
            entry.size, entry.mtime = len(content), int(time.time())
            archive.addfile(entry, io.BytesIO(content))


class Report(msgspec.Struct):
    """A diagnostic report: the contents of the collected files, and the reason for each missing file, by file name."""

    files: dict[str, str] = msgspec.field(default_factory=dict)
    missing: dict[str, str] = msgspec.field(default_factory=dict)

    def add(self, name: str, make: Callable[[], str]) -> None:
        """Add the file that ``make`` returns to the diagnostic report, or record why it could not be collected."""
        try:
            self.files[name] = make()
        except ShellError as error:
            self.missing[name] = error.message.splitlines()[0]
        except OSError as error:
            self.missing[name] = f"{error.filename or 'this machine'}: {error.strerror or error}"

    def clean(self, clean: Callable[[str], str]) -> None:
        """Redact the collected files, and the error messages for uncollected files, with the function ``clean``."""
        self.files = {name: clean_file(name, text, clean) for name, text in self.files.items()}
        self.missing = {name: clean(reason) for name, reason in self.missing.items()}

    def contents(self, source: str, *, anonymous: bool) -> str:
        """Return the diagnostic report's table of contents, which lists the collected and the missing files."""
        rows = [(name, _ABOUT.get(name, ""), size_text(len(text.encode()))) for name, text in self.files.items()]
        lines = [f"DSDB {VERSION}, {time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime())}, {source}", ""]
        lines += table_lines(rows)
        if self.missing:
            lines += ["", "missing", *(f"  {line}" for line in table_lines(sorted(self.missing.items())))]
        how = "replaced with pseudonyms" if anonymous else "included unchanged; -anonymous replaces them"
        return "\n".join([*lines, "", f"{_OMISSIONS_NOTE} {how}.", ""])


def write_report(options: ReportOptions, environ: Mapping[str, str]) -> str:
    """Collect the diagnostic report, write it as an archive, and return its table of contents.

    Raises ShellError or OSError.
    """
    try:
        descriptor = os.open(options.path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
    except FileExistsError:
        raise ShellError(f"{options.path}: the file already exists; choose another name") from None
    try:
        with os.fdopen(descriptor, "wb") as file:
            report, contents = _gather(options, environ)
            write_archive(options.path, file, {CONTENTS: contents, **report.files})
    except BaseException:
        options.path.unlink()
        raise
    return contents


def _gather(options: ReportOptions, environ: Mapping[str, str]) -> tuple[Report, str]:
    """Return the sanitized report and its table of contents. Raises ShellError if nothing can be collected."""
    report = Report()
    on_this_machine = is_loopback(options.server.host)
    names: dict[str, set[str]] = {}
    config: Config | None = None
    try:
        client, _ = open_client(options.server)
    except (ConnectionFailed, BadResponse) as error:
        if not on_this_machine or isinstance(error, NeedsTls):
            raise
        source = "this host, whose node is unreachable"
        report.missing["cluster state, metrics"] = error.message.splitlines()[0]
    else:
        if options.server.other_hosts:
            # A report describes one node, so it must not fail over once it has started.
            client = Client(client.endpoint, client.credentials)
            on_this_machine = is_loopback(client.endpoint.host)
            server = dataclasses.replace(options.server, port=client.endpoint.port)
            options = msgspec.structs.replace(options, server=server)
        source = f"node {client.endpoint.url}"
        try:
            _add_node(report, client)
            names = names_of_node(client) if options.anonymous else {}
        finally:
            client.close()
    if LOG not in report.files and on_this_machine:
        config = _add_local_files(report, options, environ)
        if options.anonymous and not names:
            if config is None:
                raise ShellError(
                    "-anonymous needs the node's configuration to find the names to anonymize: add -config"
                )
            names = stored_names(config.meta.dir)
    elif on_this_machine:
        report.add("log-file.jsonl", lambda: "\n".join(last_lines(options.log)))
    if options.anonymous:
        report.files |= {name: anonymize_audit(text, names) for name, text in report.files.items() if ".jsonl" in name}
    clean = without_secrets((options.server.credentials.password, config.http.shared_secret if config else ""))
    replace = Pseudonyms(names, [render_config(load_config(None, {"HOME": "/"}))]).replace if options.anonymous else str
    report.clean(lambda text: replace(clean(text)))
    return report, report.contents(replace(source), anonymous=options.anonymous)


def _add_node(report: Report, client: Client) -> None:
    """Add the node's API responses, and the files that the node collects on its host, to the diagnostic report."""
    for name, path in _PAGES.items():
        report.add(name, functools.partial(_page, client, path))
    try:
        report.files |= msgspec.json.decode(_page(client, NODE_FILES_PATH))
    except ShellError as error:
        report.missing["configuration, log, host details"] = error.message.splitlines()[0]


def _page(client: Client, path: str) -> str:
    """Fetch an API endpoint and return the response body. Raises ShellError if the node rejects the request."""
    answer = client.open("GET", path, timeout_s=_TIMEOUT_S)
    text = b"".join(client.pieces(answer)).decode(errors="replace")
    # An unhealthy node responds to /health with 503, and that body belongs in the report.
    if answer.status >= 400 and path != _PAGES["health.json"]:
        hint = "; pass an administrator's -username and -password" if answer.status in (401, 403) else ""
        raise ShellError(f"{client.endpoint.url} rejected {path.partition('?')[0]} with status {answer.status}{hint}")
    return text


def _add_local_files(report: Report, options: ReportOptions, environ: Mapping[str, str]) -> Config | None:
    """Add the diagnostic files that the node did not provide to the report, by collecting them on this host.

    Returns the node's configuration, or None if it is unavailable.
    """
    report.missing.pop("configuration, log, host details", None)
    try:
        log = last_lines(options.log)
    except OSError as error:
        log = []
        report.missing[LOG] = f"{options.log}: {error.strerror}; use -log to specify another file"
    try:
        config = machine_config(options.config, Flags(), environ, port=options.server.port or DEFAULT_PORT)
    except ConfigError as error:
        report.files |= {"configuration-mistakes.txt": error.message, **host_files(log)}
        return None
    if config.source is None and not changed_settings(config) and not config.meta.dir.exists():
        report.missing["configuration.toml"] = (
            "this host has no configuration file and no data in the default location; specify the file with -config"
        )
        report.files |= host_files(log)
        return None
    report.files |= node_files(config, log)
    return config

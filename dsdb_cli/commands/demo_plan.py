"""Pure functions that plan a demo cluster: its ports, configuration files, environment and welcome text."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from dsdb_cli.commands.demo_sample import DATABASE, STEP_S
from dsdb_cli.errors import UsageError
from dsdb_cli.output.results import Response
from dsdb_cli.output.table import table_lines

HOST = "127.0.0.1"
DEFAULT_BASE_PORT = 8088
PORT_STEP = 100
META_PORT_OFFSET = 3
MAX_NODES = 9
"""The maximum number of nodes in a demo cluster."""


@dataclass(frozen=True, slots=True)
class NodePlan:
    """The ports and directory of a demo node. ``port`` serves HTTP and Raft; ``meta_port`` accepts join requests."""

    number: int
    port: int
    meta_port: int
    directory: Path

    @property
    def address(self) -> str:
        """``host:port`` of the public API."""
        return f"{HOST}:{self.port}"

    @property
    def meta_address(self) -> str:
        """``host:port`` of the meta HTTP API."""
        return f"{HOST}:{self.meta_port}"

    @property
    def log_path(self) -> Path:
        """The file that receives the daemon's output."""
        return self.directory / "dsdbd.log"

    @property
    def config_path(self) -> Path:
        """The node's configuration file."""
        return self.directory / "dsdb.conf"


def plan_ports(
    count: int, base_port: int | None, is_free: Callable[[int], bool], free_port: Callable[[], int]
) -> list[tuple[int, int]]:
    """Return the (port, meta port) pair of each node: 8088 and 8091, 8188 and 8191, and so on.

    A pair that is in use is replaced with arbitrary free ports. If ``base_port`` is given, the sequence starts there
    and a port that is in use raises UsageError.
    """
    base = base_port if base_port is not None else DEFAULT_BASE_PORT
    wanted = [(base + PORT_STEP * index, base + PORT_STEP * index + META_PORT_OFFSET) for index in range(count)]
    if base < 1 or wanted[-1][1] > 65535:
        raise UsageError(f"-base-port {base} is out of range for {count} nodes: ports must be between 1 and 65535")
    pairs = []
    for pair in wanted:
        taken = [port for port in pair if not is_free(port)]
        if taken and base_port is not None:
            raise UsageError(
                f"port {taken[0]} is in use: choose another -base-port, or omit the flag to use free ports"
            )
        pairs.append((free_port(), free_port()) if taken else pair)
    return pairs


def config_text(plan: NodePlan, pgsql_port: int) -> str:
    """Return the contents of the node's configuration file."""

    def directory(name: str) -> str:
        path = str(plan.directory / name)
        return '"' + path.replace("\\", "\\\\").replace('"', '\\"') + '"'

    return f"""\
# Node {plan.number} of a demo cluster.
bind-address = "{plan.address}"

[meta]
dir = {directory("meta")}
bind-address = "{plan.address}"
http-bind-address = "{plan.meta_address}"

[data]
dir = {directory("data")}
wal-dir = {directory("wal")}

[hinted-handoff]
dir = {directory("hh")}

[http]
bind-address = "{plan.address}"
alias-bind-address = ""

[admin]
enabled = false

[sql]
pgsql-bind-address = "{HOST}:{pgsql_port}"
"""


def daemon_environment(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the environment for the daemons, without the variables that would override their configuration."""
    prefixes = ("DSDB_", "INFLUXDB_")
    return {
        name: value for name, value in environ.items() if not name.startswith(prefixes) or name.startswith("DSDB_LOG_")
    }


def missing_servers(response: Response, count: int) -> str | None:
    """Return None if SHOW SERVERS lists all ``count`` nodes, or otherwise a description of what is missing."""
    error = response.first_error()
    if error is not None:
        return error
    rows = {series.name: len(series.values) for result in response.results for series in result.series}
    data, meta = rows.get("data_nodes", 0), rows.get("meta_nodes", 0)
    if data >= count and meta >= count:
        return None
    return f"SHOW SERVERS lists {data} data nodes and {meta} meta nodes, expected {count} of each"


def counted(nodes: int) -> str:
    """Format a node count, such as "one node" or "3 nodes"."""
    return "one node" if nodes == 1 else f"{nodes} nodes"


def welcome_lines(
    plans: Sequence[NodePlan], process_ids: Sequence[int], keep: bool, *, sample: bool = False, shell: str = "dsdb"
) -> list[str]:
    """Return the addresses, log paths and example commands that are printed once the cluster is running."""
    rows = [("node", "http", "join address", "process", "log")]
    rows += [
        (str(plan.number), plan.address, plan.meta_address, str(pid), str(plan.log_path))
        for plan, pid in zip(plans, process_ids, strict=True)
    ]
    lines = [f"A cluster of {counted(len(plans))} is running.", "", *table_lines(rows)]
    first, last = plans[0], plans[-1]
    lines += ["", f"Web UI: http://{first.address}/"]
    if sample:
        lines += [
            f'The database "{DATABASE}" receives live sample data every {STEP_S} seconds:',
            f"  {shell} -port {first.port} -database {DATABASE} -execute 'SELECT last(usage) FROM cpu GROUP BY host'",  # noqa: S608
        ]
    lines += [
        "",
        "Things to try, from another terminal:",
        f"  {shell} -port {first.port}",
        f"  {shell} -port {first.port} -execute 'CREATE DATABASE demo'",
        f"  curl -i -XPOST 'http://{first.address}/write?db=demo' --data-binary 'cpu,host=a value=0.64'",
        f"  {shell} -port {last.port} -database demo -execute 'SELECT * FROM cpu'",  # noqa: S608 - only printed
        f"  {shell} -port {last.port} -execute 'SHOW SERVERS'",
        f"  {shell} status -port {first.port}",
    ]
    if len(plans) > 1:
        lines.append(f"  kill -9 {process_ids[-1]}    # then run dsdb status again")
    data = "keeps its data" if keep else "removes its data"
    return [*lines, "", f"Ctrl-C stops the cluster and {data}."]

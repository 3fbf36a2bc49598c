"""`dsdb status`: prints a one-screen summary of the cluster's state."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from dsdb_cli.errors import BadResponse, ConnectionFailed
from dsdb_cli.flags import parse_flags
from dsdb_cli.output import exact_json
from dsdb_cli.output.table import counted, duration_text, join_cells, padded_rows, size_text, value_text
from dsdb_cli.server.cluster_status import STATUS_PATH, process_number, status_error_message
from dsdb_cli.server.connect import open_client
from dsdb_cli.server.options import SERVER_FLAGS, ServerOptions, reject_arguments, server_options, text_or_json
from dsdb_cli.terminal import print_json, shown_document, shown_lines

USAGE = """\
Usage of dsdb status:
  dsdb status [-host H] [-port P] [-username U] [-password PW] [-ssl] [-unsafeSsl] [-format text|json]

Prints the state of the cluster as reported by one node.
Exit status: 0 healthy, 1 something needs attention, 2 the status could not be retrieved.
"""
TIMEOUT_S = 10.0
EXIT_PASS, EXIT_DEGRADED, EXIT_UNREACHABLE = 0, 1, 2

_COLOURS = {"pass": "32", "up": "32", "warn": "33", "unknown": "33", "fail": "31", "down": "31"}
_HEADER = ("NODE", "ROLES", "ID", "HTTP", "META HTTP", "TCP", "STATE", "LEADER", "APPLIED", "LAG", "CONTACT", "VERSION")
_STATE_COLUMN = _HEADER.index("STATE")


@dataclass(frozen=True, slots=True)
class StatusOptions:
    """The options of `dsdb status`."""

    server: ServerOptions
    output_format: str
    show_help: bool


def parse_status(args: Sequence[str], environ: Mapping[str, str]) -> StatusOptions:
    """Parse the arguments of ``dsdb status``. Raises UsageError if they are invalid."""
    parsed = parse_flags(SERVER_FLAGS, args)
    reject_arguments(parsed)
    output_format = text_or_json(parsed, "status")
    return StatusOptions(server_options(parsed, environ), output_format, parsed.switch("h") or parsed.switch("help"))


def run_status(args: Sequence[str], environ: Mapping[str, str]) -> int:
    """Print the cluster status. Return 0 for pass, 1 for warn or fail, and 2 if the status cannot be retrieved."""
    options = parse_status(args, environ)
    if options.show_help:
        print(USAGE, end="")
        return EXIT_PASS
    try:
        client, _ = open_client(options.server)
        try:
            code, document = client.get_document(STATUS_PATH, TIMEOUT_S)
            url = client.endpoint.url
        finally:
            client.close()
    except (ConnectionFailed, BadResponse) as error:
        print(error.message, file=sys.stderr)
        return EXIT_UNREACHABLE
    if not isinstance(document, Mapping) or "status" not in document:
        print(shown_lines(status_error_message(url, code, document)), file=sys.stderr)
        return EXIT_UNREACHABLE
    if options.output_format == "json":
        print_json(exact_json.encode(document, "    "))
    else:
        colours = sys.stdout.isatty() and not environ.get("NO_COLOR") and environ.get("TERM") != "dumb"
        print("\n".join(status_lines(shown_document(document), colours=colours)))
    return EXIT_PASS if document["status"] == "pass" else EXIT_DEGRADED


def status_lines(document: Mapping[str, Any], *, colours: bool) -> list[str]:
    """Format a /cluster/status response for the terminal. Missing values are shown as ``-``."""
    nodes = [node for node in document.get("nodes") or () if isinstance(node, Mapping)]
    unit = "host" if any(process_number(node) > 1 for node in nodes) else "node"
    lines = [
        f"cluster    {value_text(document.get('cluster_id'))}, version {value_text(document.get('version'))}",
        f"status     {_coloured(value_text(document.get('status')), colours)}",
        f"leader     {_leader(document)}",
        f"shards     {_shards(document.get('shards') or {})}",
        *_fault_tolerance_lines(document.get("losses_borne") or {}, unit),
        *_activity(document),
        *map(_downsampling, document.get("downsampling") or ()),
        *_encryption(nodes),
        "",
    ]
    zones = any(node.get("zone") for node in nodes)
    table = [_HEADER, *(_node_row(node) for node in nodes)]
    if zones:
        column = ("ZONE", *(value_text(node.get("zone")) for node in nodes))
        lines += _node_table([(*row, zone) for row, zone in zip(table, column, strict=True)], colours)
    else:
        lines += _node_table(table, colours)
    if problems := document.get("problems"):
        lines += ["", "problems", *(f"  {problem}" for problem in problems)]
    notices = document.get("notices")
    if notices:
        lines += ["", "notices", *(f"  {notice}" for notice in notices)]
    return lines


def _shards(shards: Mapping[str, Any]) -> str:
    total, groups, unavailable = (value_text(shards.get(key)) for key in ("total", "groups", "unavailable"))
    return f"{total} in {groups} {'group' if groups == '1' else 'groups'}, {unavailable} unavailable"


def _fault_tolerance_lines(tolerance: Mapping[str, Any], unit: str) -> list[str]:
    """Return lines that show how many node or host failures metadata changes, reads and writes can tolerate.

    The list is empty if the server is too old to report its fault tolerance.
    """
    ends = {
        "metadata": "metadata changes",
        "reads": "reads",
        "writes": "writes",
    }
    known = {what: int(tolerance[what]) for what in ends if tolerance.get(what) is not None}
    if known.get("reads") == known.get("writes") and "reads" in known:
        ends["reads"] = "reads and writes"
        del known["writes"]
    return [
        f"{'' if number else 'tolerance':<10} {_tolerance_text(spare, ends[what], unit)}"
        for number, (what, spare) in enumerate(known.items())
    ]


def _tolerance_text(spare: int, end: str, unit: str) -> str:
    if spare < 0:
        scope = "" if end == "metadata changes" else " for some shards"
        return f"{end} are unavailable{scope} because too many nodes are down"
    if not spare:
        return f"{end} cannot tolerate a {unit} failure"
    return f"{end} can tolerate {spare} {unit} {'failure' if spare == 1 else 'failures'}"


def _balancing_text(balancing: Mapping[str, Any]) -> str:
    details = balancing["message"]
    if balancing["state"] == "moving":
        total, left = counted(int(balancing["moves_total"]), "move"), size_text(int(balancing["bytes_left"]))
        details = f"{balancing['moves_done']} of {total} complete, {left} left"
    return f"{balancing['state']}: {details}" if details else str(balancing["state"])


def _activity(document: Mapping[str, Any]) -> list[str]:
    """Return the status lines for shard transfers, hinted handoff and backups, omitting any with nothing to report."""
    moves, hint_bytes = document.get("moves") or {}, document.get("handoff_bytes")
    lines = []
    parts = []
    if copies := int(moves.get("copies") or 0):
        parts.append(f"{counted(copies, 'shard transfer')} pending, {size_text(int(moves['copied_bytes']))} copied")
    if missing := int(moves.get("missing") or 0):
        parts.append(f"{counted(missing, 'replica')} to create")
    if surplus := int(moves.get("surplus") or 0):
        parts.append(f"{counted(surplus, 'replica')} to remove")
    if draining := moves.get("draining"):
        parts.append(f"draining: data node {', '.join(map(str, draining))}")
    if parts:
        lines.append(f"moves      {'; '.join(parts)}")
    if (balancing := document.get("balancing")) and balancing["state"] != "balanced":
        lines.append(f"balancing  {_balancing_text(balancing)}")
    if hint_bytes is not None and int(hint_bytes):
        lines.append(f"handoff    {size_text(int(hint_bytes))} of hints queued for nodes that were unreachable")
    backup = document.get("backup")
    if isinstance(backup, Mapping):
        age_s = backup.get("age_s")
        last = "none yet" if age_s is None else f"{duration_text(float(age_s))} ago"
        under_way = ", another backup is in progress" if backup.get("is_running") else ""
        lines.append(f"backup     {last}, to {value_text(backup.get('destination'))}{under_way}")
    return lines


def _downsampling(progress: Mapping[str, Any]) -> str:
    done, pending = int(progress["downsampled"]), int(progress["pending"])
    state = "running" if progress["is_running"] else "waiting" if pending else "up to date"
    name = f"{progress['database']}.{progress['retention_policy']}"
    return f"downsample {name}: {done} of {counted(done + pending, 'old shard group')}, {state}"


def _encryption(nodes: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return a line that shows how many nodes encrypt inter-node traffic, or no lines if none do."""
    up = [node for node in nodes if node.get("state") == "up"]
    others = [value_text(node.get("tcp_addr")) for node in up if not node.get("encrypts")]
    if len(others) == len(up):
        return []
    missing = f"; not yet enabled on {', '.join(others)}" if others else ""
    return [f"encryption {len(up) - len(others)} of {len(up)} nodes encrypt inter-node traffic{missing}"]


def _leader(document: Mapping[str, Any]) -> str:
    leader = document.get("leader")
    where = "none: metadata changes are unavailable"
    if isinstance(leader, Mapping):
        where = f"meta node {value_text(leader.get('meta_id'))} at {value_text(leader.get('tcp_addr'))}"
    return f"{where}, term {value_text(document.get('term'))}, commit index {value_text(document.get('commit_index'))}"


def _state(node: Mapping[str, Any]) -> str:
    """Return the node state to display, taking into account that a paused node is expected to be down."""
    # JSON numbers are decoded as strings here, and the string "0" is truthy.
    is_paused = int(node.get("paused_s") or 0) > 0
    return "paused" if node.get("state") == "down" and is_paused else value_text(node.get("state"))


def _node_row(node: Mapping[str, Any]) -> tuple[str, ...]:
    ids = [f"{role} {node[f'{role}_id']}" for role in ("meta", "data", "query") if node.get(f"{role}_id")]
    contact = node.get("last_contact_s")
    return (
        value_text(node.get("host")) if process_number(node) == 1 else f"  process {node['process']}",
        ",".join(str(role) for role in node.get("roles") or ()) or "-",
        ", ".join(ids) or "-",
        value_text(node.get("http_addr")),
        value_text(node.get("meta_http_addr")),
        value_text(node.get("tcp_addr")),
        _state(node),
        "leader" if node.get("is_leader") is True else "",
        value_text(node.get("applied_index")),
        value_text(node.get("lag")),
        f"{contact} s" if contact not in (None, "") else "-",
        value_text(node.get("version")),
    )


def _node_table(rows: Sequence[Sequence[str]], colours: bool) -> list[str]:
    lines = []
    for cells in padded_rows(rows):
        state = cells[_STATE_COLUMN]
        # Add the colour after padding, because escape codes have no display width.
        cells[_STATE_COLUMN] = _coloured(state.rstrip(), colours) + " " * (len(state) - len(state.rstrip()))
        lines.append(join_cells(cells))
    return lines


def _coloured(word: str, colours: bool) -> str:
    code = _COLOURS.get(word)
    return f"\x1b[{code}m{word}\x1b[0m" if colours and code else word

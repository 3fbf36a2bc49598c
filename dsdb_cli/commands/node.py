"""`dsdb node`: lists the nodes, and adds, drains, replaces or removes one by moving its shards."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

from dsdb_cli.commands.node_losses import LOSS_COMMANDS
from dsdb_cli.commands.node_names import resolve_node
from dsdb_cli.commands.node_options import NodeOptions, parse_node
from dsdb_cli.errors import BadResponse, ConnectionFailed, RequestRejected, ShellError
from dsdb_cli.output import exact_json
from dsdb_cli.output.table import counted, duration_text, size_text, table_lines, value_text
from dsdb_cli.server.client import Client
from dsdb_cli.server.cluster_status import process_number
from dsdb_cli.server.connect import open_client
from dsdb_cli.terminal import print_json, shown_document

Post = Callable[[str], Any]
"""A function that sends an empty POST request to a path and returns the JSON response. Raises ShellError."""
USAGE = """\
Usage of dsdb node:
  dsdb node list                    list the nodes with their shard counts, sizes and pending transfers
  dsdb node add <node>              give a node its share of the shards now, and include it in balancing
  dsdb node drain <node>            move all shards off a node; the node remains a member
  dsdb node cancel <node>           cancel a drain or an add; the node keeps its current shards
  dsdb node remove <node>           drain a node and remove it from the cluster
  dsdb node replace <old> <new>     move the shards of <old>, whether it is up or down, to <new> and remove <old>
  dsdb node rebalance               even out the shards across nodes, and spread replicas across zones
  dsdb node balancing on|off        turn automatic balancing on or off for the whole cluster
  dsdb node pause <node> -for 4h    pause a node for maintenance; its shards are not re-replicated while it is down
  dsdb node resume <node>           end a pause early
  dsdb node invite                  print a command that joins a new node; it is valid once, for one hour
  dsdb node renew-secret            rotate the cluster secret on all nodes without downtime
  dsdb node acknowledge-loss <node>
                                    clear a node's warning about lost points
  dsdb node set-aside <node>        move a node's shards that are not in the recovered metadata to .set-aside

Flags, before or after the nodes:
  -dry-run                          print the planned moves and their estimated duration; change nothing
  -detach                           start the operation and do not wait for it to finish
  -yes                              lower automatic replication factors without asking, if too few nodes remain
  -for <duration>                   duration of a pause, such as 30m or 4h (default 1h)
  -format 'text|json'               output format of list and -dry-run (default text)
  -host, -port, -username, -password, -ssl, -unsafeSsl    connection flags, as for the shell

A <node> is an ID or a name from dsdb node list: host:port, the host name, or its first label, such as db2 for
db2.example.com. A name must match exactly one node.
Writes and queries continue while shards move. To resume an interrupted command, rerun it.
Exit status: 0 success, 1 rejected or failed, 2 invalid command line or server unreachable.
"""
TIMEOUT_S = 60.0
POLL_S = 0.5
MAX_OUTAGE_S = 60.0
"""How long to keep retrying failed requests, which allows for a node restart or a leader election."""
_SINGLE_ROUND_COMMANDS = frozenset({"add", "rebalance"})
"""The `dsdb node` commands that apply their plan of shard transfers once, instead of until nothing is left to move.

A slight imbalance between the nodes afterwards does not justify a second plan.
"""
_MOVE_NOTHING = frozenset({"cancel", "pause", "resume", "balancing-on", "balancing-off"})
_LIST_HEADER = ("DATA", "META", "TCP", "STATE", "SHARDS", "INCOMING", "LEAVING", "BYTES", "HANDOFF")
_DONE = {
    "add": "node {node} has its share of the shards",
    "drain": "node {node} no longer owns any shards",
    "cancel": "node {node} keeps its current shards; any pending transfers were cancelled",
    "remove": "node {node} was removed",
    "replace": "node {node} was replaced by node {to} and removed",
    "rebalance": "the shards are balanced",
    "balancing-on": "automatic balancing is on",
    "balancing-off": "automatic balancing is off; its pending transfers were cancelled",
    "pause": "node {node} is paused and can be stopped now; dsdb node resume {node} ends the pause",
    "resume": "node {node} is not paused",
}


def _invite(post: Post) -> int:
    found = shown_document(post("/cluster/invite"))
    print(f"dsdbd -join {found['join']} -invitation {found['invitation']}")
    print(
        "Run this command on the new host within an hour; it is valid once. With the Debian package, put the "
        'flags in DSDB_OPTS="…" in /etc/default/dsdb instead, and run: sudo service dsdb restart',
        file=sys.stderr,
    )
    return 0


def _renew_secret(post: Post) -> int:
    found = shown_document(post("/cluster/renew-secret"))
    print(f"the cluster secret was renewed on {counted(int(found['nodes']), 'node')}")
    stale = found.get("stale_cluster_files", [])
    if stale:
        print(
            "The cluster file is now stale: it contains the old secret, so a new node cannot join with it. "
            "Members are not affected. Update the file on each node, and also update your master copy if you "
            "have one:",
            file=sys.stderr,
        )
    for one in stale:
        print(
            f'  {one["node"]}: set secret in {one["path"]} to the output of "sudo cat {one["secret_file"]}"',
            file=sys.stderr,
        )
    return 0


SECRET_COMMANDS: Mapping[str, Callable[[Post], int]] = {"invite": _invite, "renew-secret": _renew_secret}


def run_node(args: Sequence[str], environ: Mapping[str, str]) -> int:
    """Run ``dsdb node`` and return the exit status. Raises ShellError on failure."""
    options = parse_node(args, environ)
    if options.show_help:
        print(USAGE, end="")
        return 0
    try:
        client, _ = open_client(options.server)
    except (ConnectionFailed, BadResponse) as error:
        print(error.message, file=sys.stderr)
        return 2
    try:
        if options.command == "list":
            return _list(client, options)
        if options.command in SECRET_COMMANDS:
            return SECRET_COMMANDS[options.command](
                lambda path: _require_document(client, *client.post_document(path, {}, TIMEOUT_S, repeatable=False))
            )
        node, to = _node_ids(client, options.node, options.to)
        if options.command in LOSS_COMMANDS:
            posted = client.post_document(f"/cluster/{options.command}", {"node": node}, TIMEOUT_S, repeatable=False)
            print(LOSS_COMMANDS[options.command](node, shown_document(_require_document(client, *posted))))
            return 0
        return PlacementChange(client, replace(options, node=node, to=to), _progress_printer()).run()
    finally:
        client.close()


def _node_ids(client: Client, *given: int | str) -> list[int]:
    """Return the IDs of nodes that were given by ID or by name. Raises ShellError."""
    nodes = []
    if any(isinstance(node, str) for node in given):
        nodes = _require_document(client, *client.get_document("/cluster/nodes", TIMEOUT_S))["nodes"]
    return [resolve_node(node, nodes) if isinstance(node, str) else node for node in given]


def _progress_printer() -> Callable[[str], None]:
    """Return a function that prints a progress line whenever it changes, overwriting the last line on a terminal."""
    last = ""

    def show(line: str) -> None:
        nonlocal last
        if line == last:
            return
        if sys.stdout.isatty():
            print("\r" + line.ljust(len(last)), end="", flush=True)
        elif line:
            print(line, flush=True)
        last = line

    return show


def _list(client: Client, options: NodeOptions) -> int:
    document = _require_document(client, *client.get_document("/cluster/nodes", TIMEOUT_S))
    if options.output_format == "json":
        print_json(exact_json.encode(document, "    "))
        return 0
    print("\n".join(node_lines(shown_document(document["nodes"]))))
    return 0


def node_lines(nodes: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return the lines of the table that `dsdb node list` prints."""
    # Omit the QUERY and ZONE columns unless they are needed: most clusters have no query-only nodes and no zones.
    has_query_nodes = any(node.get("query_id") for node in nodes)
    has_zones = any(node.get("zone") for node in nodes)
    has_processes = any(process_number(node) > 1 for node in nodes)
    columns = (*_LIST_HEADER[:2], *(["QUERY"] if has_query_nodes else []), *_LIST_HEADER[2:])
    rows = [(*columns, *(["ZONE"] if has_zones else []), *(["PROCESS"] if has_processes else []))]
    for node in nodes:
        shard_bytes, hint_bytes = node.get("bytes"), node.get("kept_bytes")
        rows.append(
            (
                value_text(node.get("data_id")),
                value_text(node.get("meta_id")),
                *([value_text(node.get("query_id"))] if has_query_nodes else []),
                value_text(node.get("tcp_addr")),
                value_text(node.get("state")) + pause_text(node),
                value_text(node.get("shards")),
                value_text(node.get("incoming")),
                value_text(_leaving(node)),
                "-" if shard_bytes is None else size_text(int(shard_bytes)),
                "-" if hint_bytes is None else size_text(int(hint_bytes)),
                *([value_text(node.get("zone"))] if has_zones else []),
                *([str(process_number(node))] if has_processes else []),
            )
        )
    return table_lines(rows)


def _leaving(node: Mapping[str, Any]) -> int | None:
    """Return the number of replicas that are moving off a node, or have moved but are still on its disk."""
    leaving = node.get("leaving")
    return None if leaving is None else int(leaving) + int(node.get("former") or 0)


def pause_text(node: Mapping[str, Any]) -> str:
    """Return the suffix for the state of a node that is paused for maintenance, or an empty string."""
    left_s = int(node.get("paused_s") or 0)
    return f", paused for {duration_text(left_s)}" if left_s else ""


class PlacementChange:
    """A `dsdb node` command that moves shards: prints the planned transfers, starts them and reports their progress."""

    def __init__(self, client: Client, options: NodeOptions, show: Callable[[str], None]) -> None:
        self._client = client
        self._options = options
        self._show = show
        self._request = {"op": options.command, "node": options.node, "to": options.to}
        if options.duration:
            self._request["duration"] = options.duration

    def run(self) -> int:
        """Plan and start the shard transfers, wait for them, and return the exit status. Raises ShellError."""
        plan = self._retry(lambda: self._post("/cluster/plan"))
        if lowers := bool(plan.get("lowered") and (plan["refusals"] or self._options.is_confirmed)):
            self._request["lower_replication"] = True
            plan = self._retry(lambda: self._post("/cluster/plan"))
        if self._options.dry_run and self._options.output_format == "json":
            print_json(exact_json.encode(plan, "    "))
        elif (
            self._options.command not in _MOVE_NOTHING or self._options.dry_run or plan.get("notes") or plan["refusals"]
        ):
            shown = shown_document(plan)
            print("\n".join(plan_lines(shown) + (_lowered_lines(shown) if lowers and not plan["refusals"] else [])))
        if plan["refusals"]:
            return 1
        if self._options.dry_run:
            return 0
        if lowers and not self._options.is_confirmed and not _confirms_lowering():
            print("nothing was changed: add a node first, or pass -yes to lower the replication factors")
            return 1
        applied = self._retry(lambda: self._post("/cluster/apply"))
        if self._options.detach and applied["done"] is not True:
            print("started: run 'dsdb node list' to see the progress")
            return 0
        try:
            self._wait(applied)
        except KeyboardInterrupt:
            print(
                "\nstopped waiting: the operation continues in the background; run 'dsdb node list' to see the "
                "progress",
                file=sys.stderr,
            )
            raise
        except ConnectionFailed as error:
            if self._options.command not in ("remove", "replace"):
                raise
            raise ConnectionFailed(
                f"{error.message}\nThe removal of node {self._options.node} has started and does not need this "
                "command. A removed node stops, so run 'dsdb node list' on another node to see the result."
            ) from error
        self._show("")
        print(_DONE[self._options.command].format(node=self._options.node, to=self._options.to))
        return 0

    def _wait(self, applied: Mapping[str, Any]) -> None:
        """Wait for the shard transfers, and request further transfers until the cluster reports that it is done."""
        while applied["done"] is not True:
            self._wait_for_copies({(move["shard"], move["to"]) for move in applied["moves"]})
            if applied["moves"] and self._options.command in _SINGLE_ROUND_COMMANDS:
                break
            applied = self._retry(lambda: self._post("/cluster/apply"))

    def _wait_for_copies(self, own: Collection[tuple[str, str]]) -> None:
        """Show progress until the shard transfers in ``own`` have finished, or all transfers if ``own`` is empty."""
        total = len(own)
        while moves := [move for move in self._retry(self._moves) if not own or (move["shard"], move["to"]) in own]:
            total = max(total, len(moves))
            self._show(progress_line(shown_document(moves), total))
            time.sleep(POLL_S)
        # The new owners must fetch the remaining points from a previous owner before that node can leave.
        time.sleep(POLL_S)

    def _moves(self) -> list[Mapping[str, Any]]:
        document = _require_document(self._client, *self._client.get_document("/cluster/moves", TIMEOUT_S))
        return list(document["moves"])

    def _retry(self, request: Callable[[], Any]) -> Any:
        """Return the result of ``request``, retrying while the node restarts or the cluster elects a leader."""
        deadline_s = time.monotonic() + MAX_OUTAGE_S
        while True:
            try:
                return request()
            except ShellError as error:
                if not error.retryable or time.monotonic() > deadline_s:
                    raise
                self._show(f"waiting: {error.message.splitlines()[0]}")
                time.sleep(POLL_S)

    def _post(self, path: str) -> Any:
        return _require_document(self._client, *self._client.post_document(path, self._request, TIMEOUT_S))


def _require_document(client: Client, status: int, document: Any) -> Any:
    """Return the JSON document of a successful response. Otherwise, raise RequestRejected or BadResponse."""
    url = client.endpoint.url
    if status == 200 and isinstance(document, Mapping):
        return document
    if status == 401:
        raise RequestRejected(
            status,
            f"{url} requires authentication: pass -username and -password, or set DSDB_USERNAME and DSDB_PASSWORD.",
        )
    reason = document.get("error") if isinstance(document, Mapping) else None
    if reason is None:
        raise BadResponse(f"{url} returned status {status}: it is not a DSDB node, or it runs a different version.")
    raise RequestRejected(status, str(reason))


def plan_lines(plan: Mapping[str, Any]) -> list[str]:
    """Format the plan for a `dsdb node` command: the shards that will move, or why the command was rejected."""
    if plan["refusals"]:
        return ["rejected:", *(f"  {sentence}" for sentence in plan["refusals"])]
    moves, notes = plan["moves"], [str(note) for note in plan.get("notes") or ()]
    if notes:
        return notes
    surplus = [
        (
            f"shard {copy['shard']} has more replicas than its replication factor: the replica on data node "
            f"{copy['from']} will be removed"
        )
        for copy in plan.get("removals") or ()
    ]
    surplus += _leaving_lines(plan)
    if not moves:
        return surplus if plan.get("removals") else ["no shards need to move", *surplus]
    lines = [
        (
            f"{_transfer_count_text(len(moves))}, {size_text(int(plan['bytes']))}, about "
            f"{duration_text(float(plan['seconds']))}:"
        )
    ]
    for move in moves:
        replaced = f", in place of data node {move['replaces']}" if move.get("replaces") else ""
        shard = f"shard {move['shard']} of {move['database']}.{move['retention_policy']}"
        lines.append(f"  {shard} to data node {move['to']}{replaced}: {size_text(int(move['bytes']))}")
    return [*lines, *surplus]


def _lowered_lines(plan: Mapping[str, Any]) -> list[str]:
    return [
        f"retention policy {one['database']}.{one['retention_policy']} would lose replicas: its automatic replication "
        f"factor falls from {one['from']} to {one['to']}"
        for one in plan["lowered"]
    ]


def _confirms_lowering() -> bool:
    try:
        return sys.stdin.isatty() and input("Lower these replication factors? [y/N] ").strip().lower() in ("y", "yes")
    except EOFError:
        return False


def _leaving_lines(plan: Mapping[str, Any]) -> list[str]:
    """Return lines that list the nodes that will leave the cluster, and how many meta nodes may fail afterwards."""
    leaving = plan.get("leaves") or ()
    if not leaving:
        return []
    names = " and ".join(f"{node['role']} node {node['id']}" for node in leaving)
    lines = [f"{names} will leave the cluster"]
    votes = plan.get("votes_left")
    if votes is not None and any(node["role"] == "meta" for node in leaving):
        # At most five meta nodes are voters.
        spare = min((int(votes) - 1) // 2, 2)
        lines.append(
            f"remaining meta nodes: {votes}; metadata changes remain possible with up to {spare} of them down"
            if spare
            else f"remaining meta nodes: {votes}; metadata changes are impossible while any of them is down"
        )
    return lines


def _transfer_count_text(count: int) -> str:
    return "1 shard transfer" if count == 1 else f"{count} shard transfers"


def progress_line(moves: Sequence[Mapping[str, Any]], total_copies: int) -> str:
    """Return a progress line for ``total_copies`` shard transfers, of which ``moves`` are unfinished.

    The byte counts cover only the unfinished transfers. The first error, if any, is appended.
    """
    done_bytes = sum(int(move["bytes"]) for move in moves)
    total_bytes = sum(int(move["total_bytes"]) for move in moves)
    active = sum(1 for move in moves if move["state"] not in ("waiting", "failed"))
    errors = [str(move["error"]) for move in moves if move.get("error")]
    line = f"{total_copies - len(moves)} of {_transfer_count_text(total_copies)} complete, {active} in progress"
    line += f": {size_text(min(done_bytes, total_bytes))} of {size_text(total_bytes)}" if active else ""
    return line + (f"; {errors[0]}" if errors else "")

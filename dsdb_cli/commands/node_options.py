"""Parses the command line of `dsdb node`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from dsdb_cli.commands.node_losses import LOSS_COMMANDS
from dsdb_cli.errors import UsageError
from dsdb_cli.flags import parse_interspersed
from dsdb_cli.server.options import SERVER_FLAGS, ServerOptions, server_options, text_or_json
from dsdbd.text.flags import Kind

NODE_FLAGS: Mapping[str, Kind] = {
    **SERVER_FLAGS,
    "dry-run": Kind.SWITCH,
    "detach": Kind.SWITCH,
    "for": Kind.TEXT,
    "yes": Kind.SWITCH,
}
NODE_COMMANDS = {
    "list": 0,
    "add": 1,
    "drain": 1,
    "cancel": 1,
    "remove": 1,
    "replace": 2,
    "rebalance": 0,
    "balancing": 0,
    "pause": 1,
    "resume": 1,
    "invite": 0,
    "renew-secret": 0,
    "acknowledge-loss": 1,
    "set-aside": 1,
}
"""The number of node IDs that each `dsdb node` command takes."""
_ID_COUNTS = ("no node IDs", "one node ID or name", "two node IDs or names (old and new)")


@dataclass(frozen=True, slots=True)
class NodeOptions:
    """The options of `dsdb node`. A node is an ID or a name, and is 0 if the subcommand does not use it."""

    server: ServerOptions
    command: str
    node: int | str
    to: int | str
    dry_run: bool
    detach: bool
    duration: str
    """The duration of a pause as the user typed it, or an empty string for the cluster's default."""
    output_format: str
    show_help: bool
    is_confirmed: bool = False


def parse_node(args: Sequence[str], environ: Mapping[str, str]) -> NodeOptions:
    """Parse the arguments of ``dsdb node``, raising UsageError if they are invalid.

    Flags may appear between and after the positional arguments.
    """
    parsed = parse_interspersed(NODE_FLAGS, args)
    show_help = parsed.switch("h") or parsed.switch("help")
    command, *texts = parsed.rest or ("",)
    if not show_help and command not in NODE_COMMANDS:
        wrong = f'unknown command "{command}" for dsdb node' if command else "dsdb node needs a command"
        raise UsageError(f"{wrong}: expected one of {', '.join(NODE_COMMANDS)}")
    operation = command
    if command == "balancing" and not show_help:
        if texts not in (["on"], ["off"]):
            raise UsageError("dsdb node balancing takes on or off; dsdb status shows the current state")
        operation = f"balancing-{texts.pop()}"
    nodes = [] if show_help else [_id_or_name(text) for text in texts]
    if not show_help and len(nodes) != NODE_COMMANDS[command]:
        raise UsageError(
            f"dsdb node {command} takes {_ID_COUNTS[NODE_COMMANDS[command]]}, but got {len(nodes) or 'none'}"
        )
    if "for" in parsed.values and command != "pause":
        raise UsageError(f"-for applies only to dsdb node pause, not to {command}")
    if "dry-run" in parsed.values and command in LOSS_COMMANDS:
        raise UsageError(f"dsdb node {command} does not support -dry-run")
    output_format = text_or_json(parsed, "node")
    node, to = (*nodes, 0, 0)[:2]
    return NodeOptions(
        server_options(parsed, environ),
        operation,
        node,
        to,
        parsed.switch("dry-run"),
        parsed.switch("detach"),
        parsed.text("for"),
        output_format,
        show_help,
        parsed.switch("yes"),
    )


def _id_or_name(text: str) -> int | str:
    if text and not text.isdecimal():
        return text
    if not text or not 0 < int(text) < 1 << 63:
        raise UsageError(f"\"{text}\" is not a valid node ID: run 'dsdb node list' to see the IDs")
    return int(text)

"""Scripted tests of the metadata state machine: commands and queries, each followed by its expected output.

A script has three kinds of input lines. All other lines are expected output::

    # a comment
    > CreateDatabase(name="db")        a command with keyword arguments
    ? policies db                      a query

``python -m tests.meta.dialogue FILE…`` regenerates the expected output. Review the diff before committing it.
"""

from __future__ import annotations

import ast
import sys
from pathlib import Path

from dsdbd.errors import DSDBError
from dsdbd.meta import commands, show_tables, state
from dsdbd.meta.apply.command import apply
from dsdbd.meta.commands import Command
from dsdbd.meta.envelope import Envelope, encode_envelope
from dsdbd.meta.results import Result, decode_result
from dsdbd.meta.state import MetaState, lookups
from dsdbd.model.field_type import FieldType

SECOND_NS = 10**9


class Machine:
    """A metadata state machine in which each command advances the index by one and the clock by one second."""

    def __init__(self) -> None:
        self.state = MetaState()

    def submit(self, command: Command, request_id: str = "") -> Result:
        index = self.state.index + 1
        envelope = Envelope(request_id or f"r{index}", index * SECOND_NS, command)
        self.state, answer = apply(self.state, index, encode_envelope(envelope))
        return decode_result(answer)


def run(script: str) -> str:
    """Run ``script`` and return it with the actual output in place of the expected output."""
    machine = Machine()
    out: list[str] = []
    for line in script.splitlines():
        if line.startswith("#") or not line.strip():
            out.append(line)
        elif line.startswith("> "):
            out += [line, *_answer(machine.submit(_literal(ast.parse(line[2:], mode="eval").body)))]
        elif line.startswith("? "):
            out += [line, *_question(machine.state, line[2:].split())]
    return "\n".join(out) + "\n"


def _answer(result: Result) -> list[str]:
    if result.error is not None:
        return [f"  {result.error.code}: {result.error.message}"]
    return ["  ok" if result.value is None else f"  ok {result.value}"]


def _question(now: MetaState, words: list[str]) -> list[str]:
    questions = {
        "servers": show_tables.show_servers,
        "databases": lambda state: show_tables.show_databases(list(state.databases)),
        "policies": lambda state, name: show_tables.show_retention_policies(lookups.database(state, name)),
        "shards": show_tables.show_shards,
        "groups": show_tables.show_shard_groups,
        "users": show_tables.show_users,
        "grants": show_tables.show_grants,
        "queries": show_tables.show_continuous_queries,
        "subscriptions": show_tables.show_subscriptions,
        "copies": _copies,
        "places": _places,
        "deleted": _deleted,
        "dropped": lambda now: show_tables.show_dropped(now, {}),
        "tombstones": lambda now: show_tables.Table(
            "tombstones", ("id", "role", "uuid"), [(s.id, s.role.value, s.uuid) for s in now.tombstones]
        ),
    }
    try:
        answer = questions[words[0]](now, *words[1:])
    except DSDBError as error:
        return [f"  {error.code}: {error.message}"]
    tables = [answer] if isinstance(answer, show_tables.Table) else answer
    lines = []
    for table in tables:
        lines.append(f"  {table.name or '-'}: {' '.join(table.columns)}")
        lines += ["    " + " ".join(str(cell) for cell in row) for row in table.rows]
    return lines


def _copies(now: MetaState) -> show_tables.Table:
    places = [place.shard for place in lookups.all_shards(now)]
    return show_tables.Table("copies", ("shard", "owners", "incoming"), [_copy(shard) for shard in places])


def _places(now: MetaState) -> show_tables.Table:
    nodes = (*now.meta_nodes, *now.data_nodes)
    rows = [(node.id, node.zone or "-", node.paused_until_ns) for node in nodes]
    return show_tables.Table("places", ("id", "zone", "paused_until_ns"), rows)


def _deleted(now: MetaState) -> show_tables.Table:
    policies = [policy for database in now.databases.values() for policy in database.policies.values()]
    gone = [shard for policy in policies for group in policy.deleted_groups for shard in group.shards]
    return show_tables.Table("deleted", ("shard", "owners", "incoming"), [_copy(shard) for shard in gone])


def _copy(shard: state.Shard) -> tuple[show_tables.Cell, ...]:
    arrivals = (f"{a.node}" + (f" for {a.replaces}" if a.replaces else "") for a in shard.incoming)
    return shard.id, ",".join(map(str, shard.owners)), ", ".join(arrivals) or "-"


def _literal(node: ast.expr) -> object:
    """Evaluate an expression that contains only constants, containers, command constructors and enum members."""
    match node:
        case ast.Call(func=ast.Name(id=name), args=[], keywords=keywords):
            return getattr(commands, name)(**{word.arg: _literal(word.value) for word in keywords})
        case ast.Attribute(value=ast.Name(id=name), attr=member):
            enums = {"Privilege": state.Privilege, "Mode": state.SubscriptionMode, "Type": FieldType}
            return enums[name][member]
        case ast.Tuple(elts=parts):
            return tuple(_literal(part) for part in parts)
        case ast.Dict(keys=keys, values=values):
            return {_literal(key): _literal(value) for key, value in zip(keys, values, strict=True)}
        case _:
            return ast.literal_eval(node)


if __name__ == "__main__":
    for name in sys.argv[1:]:
        Path(name).write_text(run(Path(name).read_text()))

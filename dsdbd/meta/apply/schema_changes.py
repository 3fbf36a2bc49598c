"""Records unfinished ALTER MEASUREMENT statements, and rejects the commands that would interfere with them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.limits import MAX_FINISHED_SCHEMA_CHANGES
from dsdbd.meta.apply.handler import require_database
from dsdbd.meta.refusals import Refusal
from dsdbd.meta.state.changes import with_database, with_policy

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import RecordSchemaChange
    from dsdbd.meta.state import Database, MetaState, SchemaChange


def record_schema_change(state: MetaState, command: RecordSchemaChange, _context: Context) -> Applied:
    """Add, replace or remove the record of a schema change. A measurement has at most one record."""
    database = require_database(state, command.database)
    if command.previous is not None and command.previous not in database.schema_changes:
        raise Refusal("schema_change_not_found", "another node has completed or cancelled the schema change")
    changes = tuple(other for other in database.schema_changes if other != command.previous)
    if command.change is not None:
        names = set(command.change.measurements)
        _reject_any(other for other in changes if not names.isdisjoint(other.measurements))
        changes = (*changes, command.change)
        if command.change.version and len(names) == 2:
            database = _with_exemption(database, command.change.measurements[0], command.change.measurements[-1])
        # Cancel any downsampling in progress, because its summaries would not reflect the change.
        dropped = (one for one in state.dropped if not (one.replaces and one.content.name == database.name))
        state = replace(state, dropped=tuple(dropped))
    elif state.feature_level >= 4 and command.previous is not None and command.previous.newest_copied:
        finished = (*database.finished_changes, command.previous)[-MAX_FINISHED_SCHEMA_CHANGES:]
        database = replace(database, finished_changes=finished)
    return with_database(state, replace(database, schema_changes=changes)), None


def _with_exemption(database: Database, old: str, new: str) -> Database:
    """Keep a renamed measurement exempt from downsampling. The old name stays, because clients may still write it."""
    for policy in database.policies.values():
        rule = policy.downsampling
        if rule is not None and rule.exempts(old) and not rule.exempts(new):
            exempt = replace(rule.exempt, names=tuple(sorted((*rule.exempt.names, new))))
            database = with_policy(database, replace(policy, downsampling=replace(rule, exempt=exempt)))
    return database


def require_no_schema_change(state: MetaState, database: str) -> None:
    """Raise Refusal if a database has an unfinished schema change.

    A shard that was set aside for UNDROP during a change could come back with both the originals and their copies.
    """
    if database in state.databases:
        _reject_any(state.databases[database].schema_changes)


def _reject_any(changes: Iterable[SchemaChange]) -> None:
    for change in changes:
        raise Refusal("schema_change_running", f"{change.statement} is in progress; retry when it has finished")

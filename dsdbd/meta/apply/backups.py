"""The handler for the RecordBackup command."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.meta.refusals import refusal

if TYPE_CHECKING:
    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import RecordBackup
    from dsdbd.meta.state import MetaState


def record_backup(state: MetaState, command: RecordBackup, _context: Context) -> Applied:
    """Record the start or end of a scheduled backup, unless another node has started a backup in the meantime."""
    if command.previous_ns != (0 if state.backup is None else state.backup.begun_ns):
        raise refusal("backup_begun")
    return replace(state, backup=command.run), None

"""Validates the structure of Raft messages from authenticated peers before pysyncobj processes them.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from dsdbd import limits
from dsdbd.meta.raft.log.membership import parse_change

Message = dict[str, Any]

MAX_ENTRY_BYTES: Final = limits.MAX_COMMAND_BYTES + 1024
"""The maximum size of a log entry, which is a command with its type byte or a membership change."""

_NONE = type(None)
_FIELDS: Final[dict[str, dict[str, tuple[type, ...]]]] = {
    "append_entries": {"term": (int,), "commit_index": (int,), "rt": (int,)},
    "next_node_idx": {"next_node_idx": (int,), "reset": (bool,), "success": (bool,), "rt": (int,)},
    "request_vote": {"term": (int,), "last_log_index": (int,), "last_log_term": (int,), "rt": (int,)},
    "response_vote": {"term": (int,), "rt": (int,)},
    "timeout_now": {"term": (int,), "rt": (int,)},
    "apply_command": {"command": (bytes,), "request_id": (int,), "rt": (int,)},
    "apply_command_response": {"request_id": (int,), "rt": (int,)},
    "prevote": {"round": (int,), "last_log_index": (int,), "last_log_term": (int,), "rt": (int,)},
    "prevote_ok": {"round": (int,), "rt": (int,)},
    "not_a_member": {},
}
_COMMAND_TYPES: Final = frozenset((0, 2))
_ENTRY_TYPES: Final = frozenset((0, 1, 2))


def check_message(value: object) -> Message:
    """Return ``value`` as a Raft message, or raise ValueError if pysyncobj could not process it safely."""
    if not isinstance(value, dict):
        raise ValueError("a Raft message must be a map")  # noqa: TRY004  a peer's fault, not a caller's
    kind = value.get("type")
    fields = _FIELDS.get(kind) if isinstance(kind, str) else None
    if fields is None:
        raise ValueError("unknown Raft message type")
    for name, types in fields.items():
        if type(value.get(name)) not in types:
            raise ValueError(f"{kind}: {name} is missing or has the wrong type")
    if kind == "append_entries":
        _check_append(value)
    elif kind == "apply_command":
        _check_command(value["command"], _COMMAND_TYPES)
    elif kind == "apply_command_response":
        needed = ("error",) if "error" in value else ("log_idx", "log_term")
        if any(type(value.get(name)) is not int for name in needed):
            raise ValueError("apply_command_response: the message contains neither an error nor a log position")
    return value


def drop_known_entries(message: Message, term_at: Callable[[int], int | None]) -> bool:
    """Remove the entries that the local Raft log already contains from an AppendEntries message.

    Returns True if no entries remain in the message and the local log has later entries. ``term_at`` returns the term
    of the entry at an index, or None. Raft deletes entries only if they conflict, but pysyncobj deletes everything
    after the previous index and appends it again, so a crash in between would lose acknowledged entries.
    """
    previous = message["prevLogIdx"]
    if previous is None or term_at(previous) != message["prevLogTerm"]:
        return False
    entries = message["entries"]
    known = 0
    while known < len(entries) and term_at(entries[known][1]) == entries[known][2]:
        known += 1
    if known:
        message["prevLogIdx"], message["prevLogTerm"] = entries[known - 1][1:]
        message["entries"] = entries[known:]
    return not message["entries"] and term_at(message["prevLogIdx"] + 1) is not None


def _check_append(message: Message) -> None:
    if "transmission" in message:
        raise ValueError("append_entries: fragmented entries are not supported")
    if "prevLogIdx" not in message:
        _check_chunk(message.get("serialized"))
        return
    previous, entries = message["prevLogIdx"], message.get("entries")
    if type(previous) not in (int, _NONE) or type(message.get("prevLogTerm")) not in (int, _NONE):
        raise ValueError("append_entries: invalid previous entry")
    if not isinstance(entries, list):
        raise ValueError("append_entries: the list of entries is missing")  # noqa: TRY004  a peer's fault
    for offset, entry in enumerate(entries, 1):
        if not isinstance(entry, list) or len(entry) != 3 or type(entry[0]) is not bytes or type(entry[2]) is not int:
            raise ValueError("append_entries: malformed entry")
        if previous is None or entry[1] != previous + offset:
            raise ValueError("append_entries: entries are not consecutive")
        _check_command(entry[0], _ENTRY_TYPES)


def _check_chunk(chunk: object) -> None:
    if chunk is None:
        return
    if not isinstance(chunk, list) or [type(part) for part in chunk] != [bytes, bool, bool]:
        raise ValueError("append_entries: malformed snapshot chunk")


def _check_command(command: bytes, types: frozenset[int]) -> None:
    if not 0 < len(command) <= MAX_ENTRY_BYTES:
        raise ValueError(f"invalid command size: {len(command)} bytes")
    if command[0] not in types:
        raise ValueError("unknown log entry type")
    parse_change(command)

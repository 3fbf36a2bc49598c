"""Rewords the errors of rejected metadata commands for display.

Every node stores these errors in the replicated state, so the stored text must be identical in all versions that can
run in one cluster (see ``refusals``). The wording is therefore improved only when an error is reported to a user.
"""

from __future__ import annotations

WORDING = {
    "there is an administrator already: log in as one to create users": (
        "an administrator already exists: log in as an administrator to create users"
    ),
    "make another user one first": "grant administrator privileges to another user first",
    "another node has begun a backup": "another node has started a backup",
    "no data node would be left that takes new shards: add one first": (
        "no remaining data node would accept new shards: add a data node first"
    ),
    "the policy that this name stands for is called": "this name is an alias for the retention policy",
    "to drop it with all its points, name it so": "to drop that retention policy and all its points, use its real name",
    "exists: bring back what was dropped under another name, with AS": (
        "already exists: specify an unused name with AS to restore the dropped data"
    ),
    "nothing that was dropped has the id": "no dropped object has the ID",
    "bring it back first, or give these points a new one by AS": (
        "restore it with UNDROP first, or use AS to restore these points into a new retention policy"
    ),
    "is not taking a copy of shard": "is not receiving shard",
    "the move was cancelled": "the transfer was cancelled",
    "one command may order": "one command can schedule at most",
    "copies of shards: send several": "shard transfers: split the command",
    "there is no such data node": "the data node does not exist",
    "the node is an owner of it already": "the node already owns the shard",
    "the node is taking a copy already": "the node is already receiving the shard",
    ", which it should replace, is no owner of it": " cannot be replaced, because it does not own the shard",
    "is being replaced by another one already": "is already being replaced by another node",
    "empty its metadata and data directories": "move its meta, data, wal and hh directories elsewhere",
    "directories to another place": "directories elsewhere",
    "failed inside dsdbd": "failed with an internal error",
}
"""Phrases of the stored errors, and the phrases that users see instead."""


def for_display(message: str) -> str:
    """Return the stored error of a metadata command in the wording that is shown to users."""
    for stored, shown in WORDING.items():
        message = message.replace(stored, shown)
    return message

"""Errors for rejected metadata commands: a stable code and a message, matching InfluxDB 1.x where possible.

Results are stored in the replicated state, so these messages must not change without a new feature level.
``error_wording`` rewords them for display.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

LISTED_SHARDS = 10
"""The maximum number of shards listed in an error message."""
NO_DATABASE_CODE = "database_not_found"
NOT_REPLICATED_CODE = "shard_not_replicated"


class Refusal(Exception):
    """Raised by a handler to reject its command; ``apply`` converts it into an error Result."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message


MESSAGES = {
    "name_invalid": "invalid name",
    "name_too_long": "name too long",
    "retention_policy_exists": "retention policy already exists",
    "retention_policy_conflict": "retention policy conflicts with an existing policy",
    "retention_policy_too_short": "retention policy duration must be at least 1h0m0s",
    "shard_duration_too_long": "retention policy duration must be greater than the shard duration",
    "replication_too_low": "replication factor must be greater than 0",
    "user_exists": "user already exists",
    "user_not_found": "user not found",
    "username_required": "username required",
    "administrator_exists": "there is an administrator already: log in as one to create users",
    "last_administrator": "the last administrator cannot be removed: make another user one first",
    "continuous_query_exists": "continuous query already exists",
    "subscription_exists": "subscription already exists",
    "subscription_not_found": "subscription not found",
    "shard_group_not_found": "shard group not found",
    "node_not_found": "node not found",
    "backup_begun": "another node has begun a backup",
    "join_closed": "the cluster is closed",
    "too_many_recipients": 'too many nodes that are not members have the secret (run "dsdb node renew-secret")',
    "final_node": "unable to drop the final node in a cluster",
    "last_taking_node": "no data node would be left that takes new shards: add one first",
    "no_data_nodes": "at least one node required",
    "time_out_of_range": "time outside range",
}
"""The fixed error messages, keyed by error code."""


def refusal(code: str) -> Refusal:
    """Return the Refusal for ``code``, with its fixed message."""
    return Refusal(code, MESSAGES[code])


def shard_list(shard_ids: Sequence[int]) -> str:
    """Format the first few shard IDs, followed by a count of the rest."""
    listed = ", ".join(str(shard_id) for shard_id in shard_ids[:LISTED_SHARDS])
    more = f" and {len(shard_ids) - LISTED_SHARDS} more" if len(shard_ids) > LISTED_SHARDS else ""
    return listed + more


def named_shards(shard_ids: Sequence[int]) -> str:
    """Format shard IDs with their noun, such as ``shard 3`` or ``shards 3, 4``."""
    return f"{'shard' if len(shard_ids) == 1 else 'shards'} {shard_list(shard_ids)}"


def database_not_found(name: str) -> Refusal:
    """Return the error for a database that does not exist."""
    return Refusal(NO_DATABASE_CODE, f"database not found: {name}")


def policy_not_found(name: str) -> Refusal:
    """Return the error for a retention policy that does not exist."""
    return Refusal("retention_policy_not_found", f"retention policy not found: {name}")


def policy_named_by_alias(name: str, real: str) -> Refusal:
    """Return the error for a DROP that refers to the retention policy ``autogen`` by its alias ``default``."""
    return Refusal(
        "retention_policy_not_found",
        f'retention policy not found: {name}: the policy that this name stands for is called "{real}"; '
        "to drop it with all its points, name it so",
    )


def name_taken(kind: str, name: str) -> Refusal:
    """Return the error for an UNDROP whose target name is already in use."""
    return Refusal("name_taken", f"{kind} {name} exists: bring back what was dropped under another name, with AS")


def subscription_url_invalid(url: str) -> Refusal:
    """Return the error for a subscription destination that is not an http, https or udp URL with a port."""
    return Refusal("subscription_url_invalid", f"invalid subscription URL: {url}")


def shard_not_found(shard_id: int) -> Refusal:
    """Return the error for a shard that does not exist."""
    return Refusal("shard_not_found", f"shard not found: {shard_id}")


def shards_not_replicated(shard_ids: Sequence[int]) -> Refusal:
    """Return the error for a command that would remove the last replica of the given shards."""
    return Refusal(NOT_REPLICATED_CODE, f"shard not replicated: {shard_list(shard_ids)}")


def too_many_groups(allowed: int) -> Refusal:
    """Return the error for a write that would create more shard groups than allowed."""
    return Refusal(
        "too_many_shard_groups",
        f"the points need more than {allowed} new shard groups: split the write by time",
    )


def move_impossible(shard_id: int, node_id: int, reason: str) -> Refusal:
    """Return the error for a shard transfer that cannot be assigned to a node."""
    return Refusal("move_impossible", f"shard {shard_id} cannot be copied to data node {node_id}: {reason}")


def move_not_found(shard_id: int, node_id: int) -> Refusal:
    """Return the error for completing a shard transfer that was cancelled or never started."""
    return Refusal(
        "move_not_found", f"data node {node_id} is not taking a copy of shard {shard_id}: the move was cancelled"
    )


def too_many_moves(allowed: int) -> Refusal:
    """Return the error for a command that starts more shard transfers than allowed."""
    return Refusal("too_many_moves", f"one command may order {allowed} copies of shards: send several")

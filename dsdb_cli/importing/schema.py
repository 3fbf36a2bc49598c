"""Models the metadata of an InfluxDB 1.x server, and generates the statements that recreate it in the cluster."""

from __future__ import annotations

import secrets
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import NamedTuple

from dsdb_cli.importing.database_options import alter_database
from dsdb_cli.importing.definitions import alter_shard_duration
from dsdb_cli.importing.source import Definition, Note
from dsdb_cli.shell.command_parser import quote_identifier, quote_string
from dsdbd.model.database_options import DatabaseOptions
from dsdbd.model.timestamps import DAY_NS, HOUR_NS

_SECOND_NS = 1_000_000_000
YEAR_ONE_NS = -62_135_596_800 * _SECOND_NS
"""The start of year 1 in Unix nanoseconds. Shard groups are aligned to multiples of their duration from this time."""


class ShardGroup(NamedTuple):
    """A shard group of the source. ``end_ns`` is exclusive, and IDs ascend in creation order.

    ``shard_ids`` is set only if the metadata was read from files.
    """

    id: int
    start_ns: int
    end_ns: int
    shard_ids: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class Policy:
    """A retention policy of the source. A duration of 0 means infinite retention. ``groups`` is sorted by ID.

    ``alias`` is set for a bucket of a running InfluxDB 2.x. It is the database and retention policy of a DBRP mapping.
    ``clauses``, ``downsampling`` and ``max_size`` are the options that only DSDB has.
    """

    name: str
    duration_ns: int = 0
    shard_duration_ns: int = 0
    replication: int = 1
    groups: tuple[ShardGroup, ...] = ()
    subscriptions: tuple[str, ...] = ()
    alias: tuple[str, str] | None = None
    clauses: str = ""
    downsampling: str = ""
    max_size: str = ""

    def queried_as(self, database: str) -> tuple[str, str]:
        """Return the database and retention policy to specify in queries to the source."""
        return self.alias or (database, self.name)

    def with_groups_at(self, times_ns: Iterable[int]) -> Policy:
        """Return a copy with the shard groups of the current duration that contain these timestamps."""
        size_ns = self.shard_duration_ns
        starts_ns = sorted({time_ns - (time_ns - YEAR_ONE_NS) % size_ns for time_ns in times_ns})
        return replace(self, groups=tuple(ShardGroup(n, at, at + size_ns) for n, at in enumerate(starts_ns, 1)))

    @property
    def boundaries_ns(self) -> list[int]:
        """The times at which a shard group starts or ends, in ascending order."""
        return sorted({time_ns for group in self.groups for time_ns in (group.start_ns, group.end_ns)})

    @property
    def overlaps(self) -> bool:
        """Whether shard groups overlap, which happens in InfluxDB after a change of the shard duration."""
        spans = sorted((group.start_ns, group.end_ns) for group in self.groups)
        return any(later[0] < earlier[1] for earlier, later in pairwise(spans))

    def expiry_note(self, database: str) -> Note:
        """Return a message saying that expired points are not copied, even if the source still has them."""
        days = self.duration_ns / DAY_NS
        return Note(
            f"Not copied: points of {database}.{self.name} that are older than its duration of {days:g}d. "
            "InfluxDB returns such points until their whole shard has expired."
        )


@dataclass(frozen=True, slots=True)
class Database:
    """A database of the source. ``continuous_queries`` contains complete CREATE statements."""

    name: str
    default_policy: str = ""
    policies: tuple[Policy, ...] = ()
    continuous_queries: tuple[str, ...] = ()
    options: DatabaseOptions | None = None


@dataclass(frozen=True, slots=True)
class User:
    """A user of the source. ``privileges`` maps database names to READ, WRITE or ALL.

    ``hash`` is the bcrypt hash of the password. Only the files of a server have it.
    """

    name: str
    admin: bool = False
    privileges: dict[str, str] = field(default_factory=dict)
    hash: str = field(default="", repr=False, compare=False)


def is_copied(database: str) -> bool:
    """Return True if an import includes this database. ``_internal`` has the source server's own metrics."""
    return database != "_internal"


def define_databases(databases: Iterable[Database]) -> Iterator[Definition]:
    """Yield the statements that create the databases and retention policies, which must run before any write.

    The statements omit the replication factor, because it is meaningless on a single server and the cluster chooses its
    own.
    """
    for database in databases:
        name = quote_identifier(database.name)
        default = next((policy for policy in database.policies if policy.name == database.default_policy), None)
        clauses = f" WITH {_clauses(default)} NAME {quote_identifier(default.name)}" if default else ""
        options = None if database.options is None else (database.name, database.options)
        yield Definition(f"CREATE DATABASE {name}{clauses}", names_default=True, source_options=options)
        for policy in database.policies:
            if policy is not default:
                prefix = f"CREATE RETENTION POLICY {quote_identifier(policy.name)} ON {name}"
                yield Definition(f"{prefix} {_clauses(policy)}")
        if database.options:
            yield Definition(alter_database(database.name, database.options))


def define_queries_and_users(
    databases: Iterable[Database], users: Iterable[User], *, extends_users: bool = True
) -> Iterator[Definition | Note]:
    """Yield the statements that create continuous queries and users, which run after all points are written.

    A continuous query must not see partially imported data. A user whose password hash cannot be copied gets a random
    password until a new one is set. With ``extends_users``, an existing user of the same name gets the privileges.
    """
    for database in databases:
        yield from map(Definition, database.continuous_queries)
    without_hash = []
    for user in users:
        name, admin = quote_identifier(user.name), " WITH ALL PRIVILEGES" if user.admin else ""
        locked = Definition(f"CREATE USER {name} WITH PASSWORD '{secrets.token_urlsafe(24)}'{admin}")
        by_database = tuple(
            (database_name, Definition(f"GRANT {privilege} ON {quote_identifier(database_name)} TO {name}"))
            for database_name, privilege in user.privileges.items()
            if is_copied(database_name)
        )
        grants = [grant for _, grant in by_database]
        creation = f"CREATE USER {name} WITH PASSWORD HASH {quote_string(user.hash)}{admin}"
        if not user.hash:
            without_hash.append(name)
            yield Definition(creation, fallback=(locked, *grants), user=name, grants=by_database, is_check=True)
            continue
        # In one request, the grants are skipped if an earlier import has created the user.
        yield Definition(
            "; ".join([creation, *(one.statement for one in grants)]),
            fallback=(locked, *grants, LostPasswords.of([name])),
            user=name,
            grants=by_database,
            extends_user=extends_users,
        )
    if without_hash:
        yield LostPasswords.of(without_hash)


@dataclass(frozen=True, slots=True)
class LostPasswords(Note):
    """The message about the users who need a new password. Their names are quoted."""

    names: Sequence[str]

    @classmethod
    def of(cls, names: Sequence[str]) -> LostPasswords:
        """Return the message for one or more users."""
        example = f"SET PASSWORD FOR {names[0]} = '…'"
        return cls(f"Not copied: passwords. Set new passwords (for example, {example}) for: {', '.join(names)}", names)


def describe_omissions(copied: Sequence[Database], all_names: Iterable[str], has_selection: bool) -> Iterator[Note]:
    """Yield a message for each kind of source object, other than points, that the import does not copy.

    Args:
        copied: The databases and retention policies that are copied.
        all_names: The names of all databases on the source.
        has_selection: True if the command line selects only part of the source, in which case users are not copied.
    """
    if has_selection:
        yield Note("Not copied: users and their privileges, because only a part of the source is selected.")
    elif not all(map(is_copied, all_names)):
        yield Note("Not copied: the database _internal, which contains the source server's internal metrics.")
    policies = {}
    for database, policy in ((one.name, own) for one in copied for own in one.policies):
        policies[name := f"{database}.{policy.name}"] = policy
        if policy.downsampling:  # Its summaries would reject the points of a later import.
            yield Note(
                f"Not copied: the downsampling rule of {name}. To replace old points with summaries, run this after "
                f"the last import: ALTER RETENTION POLICY {quote_identifier(policy.name)} ON "
                f"{quote_identifier(database)} {policy.downsampling}"
            )
        if policy.max_size:
            yield Note(
                f"Not copied: the size limit of {name}, which could delete imported points. To set it, run: ALTER "
                f"RETENTION POLICY {quote_identifier(policy.name)} ON {quote_identifier(database)} MAX SIZE "
                f"{policy.max_size}"
            )
        for subscription in policy.subscriptions:
            yield Note(
                f"Not copied: the subscription {quote_identifier(subscription)} on {name}. Create it with CREATE "
                "SUBSCRIPTION after the import; otherwise its destinations would receive all imported points."
            )
        if policy.overlaps:
            yield Note(
                f"{name} has overlapping shard groups. If two of them have a value for the same series, field and "
                "time, the cluster keeps one value, and the comparison reports the other as missing."
            )
    if policies:
        factors = "".join(
            f" {name} had replication factor {one.replication}."
            for name, one in policies.items()
            if one.replication > 1
        )
        yield Note(f"Not copied: replication factors. New retention policies get the cluster's default.{factors}")


class ShardDurations:
    """Temporarily changes a retention policy's shard duration during an import, if needed to store all points.

    A field has one type per shard group. If a field's type changed between the source's older, shorter shard groups, a
    longer group in the cluster would reject all but one of the types. The cluster must therefore use the source's
    durations. ``of_groups`` maps each shard group ID to its duration, and is empty if no change is needed.
    """

    def __init__(self, database: str, policy: Policy, has_changed_types: bool) -> None:
        self._database = database
        self._policy = policy
        self._current_ns = 0
        self.of_groups = earlier_durations(policy) if has_changed_types else {}

    def switch_to(self, duration_ns: int) -> Iterator[Definition | Note]:
        """Yield the statement that sets the duration of new shard groups. A ``duration_ns`` of 0 changes nothing."""
        if duration_ns in (0, self._current_ns):
            return
        if not self._current_ns:
            yield Note(
                f"{self._database}.{self._policy.name} has fields whose type changed, in shard groups of different "
                "durations. Its shard duration in the cluster is changed during the copy, and is then set to "
                f"{self._policy.shard_duration_ns / HOUR_NS:g}h as in the source."
            )
        self._current_ns = duration_ns
        yield self._statement(duration_ns)

    def restore(self) -> Iterator[Definition]:
        """Yield the statement that resets the shard duration to the source's, even if an earlier import changed it."""
        if self.of_groups:
            yield self._statement(self._policy.shard_duration_ns)

    def _statement(self, duration_ns: int) -> Definition:
        return Definition(alter_shard_duration(self._database, self._policy.name, f"{duration_ns // _SECOND_NS}s"))


def earlier_durations(policy: Policy) -> dict[int, int]:
    """Return the shard duration that each shard group was created with, or {} if all have the current duration."""

    def fits(group: ShardGroup, duration_ns: int) -> bool:
        return (group.start_ns - YEAR_ONE_NS) // duration_ns == (group.end_ns - 1 - YEAR_ONE_NS) // duration_ns

    current_ns = policy.shard_duration_ns
    if not current_ns or all(group.end_ns - group.start_ns == current_ns for group in policy.groups):
        return {}
    # The original duration cannot be inferred from a group that was truncated to fit between its neighbours.
    lengths = ((group, group.end_ns - group.start_ns) for group in policy.groups)
    known = sorted({current_ns, *(length for group, length in lengths if length >= HOUR_NS and fits(group, length))})
    found = {group.id: next((one for one in known if fits(group, one)), current_ns) for group in policy.groups}
    return {number: min(duration_ns, policy.duration_ns or duration_ns) for number, duration_ns in found.items()}


def _clauses(policy: Policy) -> str:
    duration = f"{policy.duration_ns // _SECOND_NS}s" if policy.duration_ns else "INF"
    shard_duration = f" SHARD DURATION {policy.shard_duration_ns // _SECOND_NS}s" if policy.shard_duration_ns else ""
    return f"DURATION {duration}{shard_duration}{policy.clauses}"

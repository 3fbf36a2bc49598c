"""The InfluxQL 1.x syntax tree: immutable nodes, with one class per kind of statement and expression.

An omitted name is ``None``. Durations and timestamps are int64 nanoseconds (suffix ``_ns``). A limit or offset of 0
means that the clause was omitted, as in InfluxDB 1.x. ``dsdbd.influxql.format.expressions.to_text`` formats any node in
normalized form.
"""

from __future__ import annotations

import enum
from collections.abc import Iterator, Sequence
from typing import TypeAlias

import msgspec

from dsdbd.model.database_options import NO_OPTIONS, DatabaseOptions
from dsdbd.model.measurement_list import MeasurementList

# --- expressions


class WildcardKind(enum.StrEnum):
    """Which columns a ``*`` covers: all, only fields (``*::field``) or only tags (``*::tag``)."""

    ANY = ""
    FIELD = "field"
    TAG = "tag"


class VarRef(msgspec.Struct, frozen=True):
    """A field, tag or ``time``; ``type`` is the cast after ``::``.

    Casts are float, integer, unsigned, string, boolean, field and tag, and the ``EXACT_CASTS``.
    """

    name: str
    type: str | None = None


class NumberLiteral(msgspec.Struct, frozen=True):
    """A number with a decimal point."""

    value: float


class IntegerLiteral(msgspec.Struct, frozen=True):
    """An integer literal in the int64 range."""

    value: int


class UnsignedLiteral(msgspec.Struct, frozen=True):
    """An integer literal that is too large for int64 but fits in uint64."""

    value: int


class StringLiteral(msgspec.Struct, frozen=True):
    """A string literal, stored without its quotes and with escape sequences resolved."""

    value: str


class BooleanLiteral(msgspec.Struct, frozen=True):
    """``true`` or ``false``."""

    value: bool


class DurationLiteral(msgspec.Struct, frozen=True):
    """A duration literal such as ``1h30m``, stored in nanoseconds."""

    value_ns: int


class MonthsLiteral(msgspec.Struct, frozen=True):
    """A number of calendar months, such as ``3mo`` or ``1y``. It occurs only as an argument of ``time()``."""

    months: int


class TimeLiteral(msgspec.Struct, frozen=True):
    """A timestamp in nanoseconds since the epoch, produced by constant folding and formatted as RFC 3339."""

    value_ns: int


class RegexLiteral(msgspec.Struct, frozen=True):
    """A regular expression in RE2 syntax, stored without its delimiters and with ``/`` unescaped."""

    pattern: str


class ListLiteral(msgspec.Struct, frozen=True):
    """Identifiers in parentheses, the right side of ``WITH KEY IN (…)``."""

    values: tuple[str, ...]


class Wildcard(msgspec.Struct, frozen=True):
    """``*``, ``*::field`` or ``*::tag``."""

    kind: WildcardKind = WildcardKind.ANY


class Distinct(msgspec.Struct, frozen=True):
    """``DISTINCT name`` without parentheses. The form ``distinct(name)`` is parsed as a ``Call``."""

    name: str


class Call(msgspec.Struct, frozen=True):
    """A function call. The function name is stored in lowercase."""

    name: str
    args: tuple[Expr, ...] = ()


class ParenExpr(msgspec.Struct, frozen=True):
    """An expression in parentheses."""

    expr: Expr


class BinaryExpr(msgspec.Struct, frozen=True):
    """``lhs op rhs``; op is one of ``+ - * / % & | ^ = != < <= > >= =~ !~ AND OR``."""

    op: str
    lhs: Expr
    rhs: Expr


Literal: TypeAlias = (
    NumberLiteral
    | IntegerLiteral
    | UnsignedLiteral
    | StringLiteral
    | BooleanLiteral
    | DurationLiteral
    | MonthsLiteral
    | TimeLiteral
    | RegexLiteral
    | ListLiteral
)
Expr: TypeAlias = VarRef | Literal | Wildcard | Distinct | Call | ParenExpr | BinaryExpr


def balanced(operator: str, conditions: Sequence[Expr]) -> Expr:
    """Combine conditions in a balanced tree, because a generated condition can list thousands of values."""
    if len(conditions) == 1:
        return conditions[0]
    half = len(conditions) // 2
    return BinaryExpr(operator, balanced(operator, conditions[:half]), balanced(operator, conditions[half:]))


# --- sources and the parts of SELECT


class Measurement(msgspec.Struct, frozen=True):
    """A measurement given by name or by regex. The name is empty for the ``:MEASUREMENT`` back-reference in INTO."""

    name: str = ""
    regex: RegexLiteral | None = None
    database: str | None = None
    retention_policy: str | None = None

    @property
    def is_back_reference(self) -> bool:
        """True for ``:MEASUREMENT``, which refers to the name of each source measurement."""
        return not self.name and self.regex is None


class SubQuery(msgspec.Struct, frozen=True):
    """A SELECT in parentheses, used as a source."""

    statement: Select


Source: TypeAlias = Measurement | SubQuery


class Field(msgspec.Struct, frozen=True):
    """One column of a SELECT; ``alias`` is the name after AS."""

    expr: Expr
    alias: str | None = None


class SortField(msgspec.Struct, frozen=True):
    """A sort key of an ORDER BY clause. The name is empty for ``ORDER BY DESC``."""

    name: str = ""
    ascending: bool = True


class FillKind(enum.StrEnum):
    """How ``fill()`` fills a GROUP BY time() bucket without points."""

    NULL = "null"
    NONE = "none"
    NUMBER = "number"
    PREVIOUS = "previous"
    LINEAR = "linear"


class Statement(msgspec.Struct, frozen=True):
    """Base class of all InfluxQL statements."""


class Select(Statement, frozen=True):
    """A SELECT statement. ``dimensions`` holds the GROUP BY expressions and ``timezone`` the ``tz()`` argument."""

    fields: tuple[Field, ...]
    sources: tuple[Source, ...]
    target: Measurement | None = None
    condition: Expr | None = None
    dimensions: tuple[Expr, ...] = ()
    fill: FillKind = FillKind.NULL
    fill_value: int | float | None = None
    sort: tuple[SortField, ...] = ()
    limit: int = 0
    offset: int = 0
    slimit: int = 0
    soffset: int = 0
    timezone: str | None = None

    @property
    def ascending(self) -> bool:
        """True if the result is sorted by ascending time."""
        return not self.sort or self.sort[0].ascending


class Explain(Statement, frozen=True):
    """EXPLAIN [ANALYZE] SELECT."""

    statement: Select
    analyze: bool = False


class Delete(Statement, frozen=True):
    """DELETE [FROM …] [WHERE …]. At least one of the two clauses is present."""

    sources: tuple[Source, ...] = ()
    condition: Expr | None = None


class DropSeries(Statement, frozen=True):
    """DROP SERIES [FROM …] [WHERE …]. At least one of the two clauses is present."""

    sources: tuple[Source, ...] = ()
    condition: Expr | None = None


class ExplainDelete(Statement, frozen=True):
    """EXPLAIN DELETE or EXPLAIN DROP SERIES."""

    statement: Delete | DropSeries


class DropMeasurement(Statement, frozen=True):
    """DROP MEASUREMENT name."""

    name: str


class AlterMeasurement(Statement, frozen=True):
    """ALTER MEASUREMENT … RENAME TO."""

    name: str
    new_name: str


class DropField(Statement, frozen=True):
    """ALTER MEASUREMENT name DROP FIELD field."""

    name: str
    field: str


class RenameField(Statement, frozen=True):
    """ALTER MEASUREMENT name RENAME FIELD field TO new_field."""

    name: str
    field: str
    new_field: str


class RenameTagKey(Statement, frozen=True):
    """ALTER MEASUREMENT name RENAME TAG key TO new_key."""

    name: str
    key: str
    new_key: str


class RenameTagValue(Statement, frozen=True):
    """ALTER MEASUREMENT name RENAME TAG key VALUE 'value' TO 'new_value'."""

    name: str
    key: str
    value: str
    new_value: str


# --- databases and retention policies


class Downsample(msgspec.Struct, frozen=True):
    """The clause DOWNSAMPLE TO interval AFTER age. An interval of 0 means DOWNSAMPLE OFF."""

    interval_ns: int = 0
    after_ns: int = 0
    exempt: MeasurementList | None = None
    """The list after EXCEPT, which is empty for EXCEPT NONE. None keeps the current list."""


class PolicyOptions(msgspec.Struct, frozen=True):
    """The retention policy options of CREATE DATABASE … WITH.

    An omitted option is ``None``, and a duration of 0 means INF.
    """

    duration_ns: int | None = None
    replication: int | None = None
    shard_duration_ns: int | None = None
    name: str | None = None
    consistency: str | None = None
    """The write consistency level: any, one, quorum or all.

    In every statement with this option, an empty string means CONSISTENCY DEFAULT, which clears the level.
    """
    read_consistency: str | None = None
    """The read consistency level: one or quorum. An empty string clears the level."""
    partition_by: str | bool | None = None
    """The tag key of PARTITION BY, True for PARTITION AUTO, or False for PARTITION OFF."""
    shard_count: int | None = None
    """The number after SHARDS, or 0 for SHARDS AUTO."""
    max_bytes: int | None = None
    """The size after MAX SIZE, or 0 for MAX SIZE OFF."""


class CreateDatabase(Statement, frozen=True):
    """CREATE DATABASE name [WITH …]."""

    name: str
    policy: PolicyOptions | None = None
    options: DatabaseOptions = NO_OPTIONS


class AlterDatabase(Statement, frozen=True):
    """ALTER DATABASE name [REPLICA LABEL …] [OTLP TRANSLATION …], a DSDB extension."""

    name: str
    options: DatabaseOptions


class DropDatabase(Statement, frozen=True):
    """DROP DATABASE name [NOW]. With NOW, the disk space is freed immediately and UNDROP is not possible."""

    name: str
    now: bool = False


class CreateRetentionPolicy(Statement, frozen=True):
    """CREATE RETENTION POLICY.

    A duration of 0 means INF. If the shard duration is ``None``, it is derived from the retention duration.
    """

    name: str
    database: str
    duration_ns: int
    replication: int
    shard_duration_ns: int | None = None
    default: bool = False
    consistency: str | None = None
    downsample: Downsample | None = None
    read_consistency: str | None = None
    partition_by: str | bool | None = None
    shard_count: int | None = None
    max_bytes: int | None = None


class AlterRetentionPolicy(Statement, frozen=True):
    """ALTER RETENTION POLICY; attributes that are ``None`` are not changed."""

    name: str
    database: str
    duration_ns: int | None = None
    replication: int | None = None
    shard_duration_ns: int | None = None
    default: bool = False
    consistency: str | None = None
    downsample: Downsample | None = None
    read_consistency: str | None = None
    partition_by: str | bool | None = None
    shard_count: int | None = None
    max_bytes: int | None = None


class ExplainDownsampling(Statement, frozen=True):
    """EXPLAIN for a CREATE or ALTER RETENTION POLICY statement that has a DOWNSAMPLE clause."""

    statement: CreateRetentionPolicy | AlterRetentionPolicy


class ExplainSize(Statement, frozen=True):
    """EXPLAIN for a CREATE or ALTER RETENTION POLICY statement that has a DURATION or a MAX SIZE clause."""

    statement: CreateRetentionPolicy | AlterRetentionPolicy


class DropRetentionPolicy(Statement, frozen=True):
    """DROP RETENTION POLICY name ON database [NOW]."""

    name: str
    database: str
    now: bool = False


# --- nodes and shards


class DropShard(Statement, frozen=True):
    """DROP SHARD id [NOW]."""

    shard_id: int
    now: bool = False


class DropDropped(Statement, frozen=True):
    """DROP DROPPED id, a DSDB extension that permanently deletes dropped data that could still be restored."""

    dropped_id: int


class Undrop(Statement, frozen=True):
    """UNDROP id [AS name], a DSDB extension that restores dropped data.

    ``target`` is the name to restore under: a database name for a dropped database, otherwise a retention policy name.
    """

    dropped_id: int
    target: str | None = None


class UndropDatabase(Statement, frozen=True):
    """UNDROP DATABASE name [AS name]."""

    name: str
    target: str | None = None


class UndropRetentionPolicy(Statement, frozen=True):
    """UNDROP RETENTION POLICY name ON database [AS name]."""

    name: str
    database: str
    target: str | None = None


class UndropShard(Statement, frozen=True):
    """UNDROP SHARD id [AS name]."""

    shard_id: int
    target: str | None = None


class ServerRole(enum.StrEnum):
    """The node role (meta or data) that DROP … SERVER removes. ANY selects the role that the node ID belongs to."""

    ANY = ""
    META = "META"
    DATA = "DATA"


class DropServer(Statement, frozen=True):
    """DROP [META | DATA] SERVER id [FORCE]."""

    node_id: int
    role: ServerRole = ServerRole.ANY
    force: bool = False


# --- users


class Privilege(enum.StrEnum):
    """A database privilege, spelled as in GRANT."""

    NONE = "NO PRIVILEGES"
    READ = "READ"
    WRITE = "WRITE"
    ALL = "ALL PRIVILEGES"


class CreateUser(Statement, frozen=True):
    """CREATE USER name WITH PASSWORD [HASH] '…' [WITH ALL PRIVILEGES]."""

    name: str
    password: str
    admin: bool = False
    is_hash: bool = False


class DropUser(Statement, frozen=True):
    """DROP USER name."""

    name: str


class SetPassword(Statement, frozen=True):
    """SET PASSWORD FOR name = '…'."""

    name: str
    password: str


class Access(msgspec.Struct, frozen=True):
    """A token's privilege on a database, on a retention policy, or on the buckets with an organization's ID."""

    privilege: Privilege
    database: str = ""
    policy: str = ""
    organization: str = ""


class CreateToken(Statement, frozen=True):
    """CREATE TOKEN name [DESCRIPTION '…'] [EXPIRES '…' | EXPIRES IN duration] [DISABLED] [GRANT access, …] [WITH …].

    ``source`` is VALUE, HASH or PASSWORD HASH, and tells what ``secret`` is. Without it, a value is generated.
    """

    name: str
    description: str = ""
    expires_at: str = ""
    expires_in_ns: int = 0
    is_disabled: bool = False
    access: tuple[Access, ...] = ()
    source: str = ""
    secret: str = ""


class AlterToken(Statement, frozen=True):
    """ALTER TOKEN name ENABLE or DISABLE."""

    name: str
    is_disabled: bool


class DropToken(Statement, frozen=True):
    """DROP TOKEN name."""

    name: str


class GrantToken(Statement, frozen=True):
    """GRANT access TO TOKEN name."""

    access: Access
    name: str


class RevokeToken(Statement, frozen=True):
    """REVOKE access FROM TOKEN name."""

    access: Access
    name: str


class BucketMapping(msgspec.Struct, frozen=True):
    """A DBRP mapping in SET BUCKET."""

    database: str
    policy: str
    is_default: bool = False


class SetBucket(Statement, frozen=True):
    """SET BUCKET FOR database.policy = 'name' [ID '…'] [ORGANIZATION 'id' [NAME '…']] [MAPPING …], or = OFF."""

    database: str
    policy: str
    name: str | None
    id: str = ""
    organization_id: str = ""
    organization: str = ""
    mappings: tuple[BucketMapping, ...] = ()


class Grant(Statement, frozen=True):
    """GRANT privilege ON database TO user."""

    privilege: Privilege
    database: str
    user: str


class GrantAdmin(Statement, frozen=True):
    """GRANT ALL [PRIVILEGES] TO user."""

    user: str


class Revoke(Statement, frozen=True):
    """REVOKE privilege ON database FROM user."""

    privilege: Privilege
    database: str
    user: str


class RevokeAdmin(Statement, frozen=True):
    """REVOKE ALL [PRIVILEGES] FROM user."""

    user: str


# --- continuous queries, subscriptions, running queries


class CreateContinuousQuery(Statement, frozen=True):
    """CREATE CONTINUOUS QUERY. The ``resample_*_ns`` fields are 0 if omitted."""

    name: str
    database: str
    source: Select
    resample_every_ns: int = 0
    resample_for_ns: int = 0


class BackfillContinuousQuery(Statement, frozen=True):
    """BACKFILL CONTINUOUS QUERY name ON database FROM start [TO end] [REMOVE ORPHANS]."""

    name: str
    database: str
    start: Expr
    end: Expr | None = None
    removes_orphans: bool = False


class DropContinuousQuery(Statement, frozen=True):
    """DROP CONTINUOUS QUERY name ON database."""

    name: str
    database: str


class CreateSubscription(Statement, frozen=True):
    """CREATE SUBSCRIPTION; mode is ALL or ANY."""

    name: str
    database: str
    retention_policy: str
    mode: str
    destinations: tuple[str, ...]


class DropSubscription(Statement, frozen=True):
    """DROP SUBSCRIPTION name ON database.policy."""

    name: str
    database: str
    retention_policy: str


class KillQuery(Statement, frozen=True):
    """KILL QUERY id [ON host]."""

    query_id: int
    host: str | None = None


# --- traversal


def children(node: object) -> tuple[object, ...]:
    """Return the attributes of a node, or the items of a tuple."""
    if isinstance(node, msgspec.Struct):
        return msgspec.structs.astuple(node)
    return node if isinstance(node, tuple) else ()


def walk(root: object) -> Iterator[object]:
    """Yield every node of a syntax tree from left to right, each before its children."""
    stack = [root]
    while stack:
        yield (node := stack.pop())
        stack += reversed(children(node))


def called_functions(root: object) -> set[str]:
    """Return the names of all functions that a syntax tree calls."""
    return {node.name for node in walk(root) if isinstance(node, Call)}


def operands(expr: Expr, *operators: str) -> list[Expr]:
    """Return the parts of an expression that the given operators join, without their parentheses."""
    if type(expr) is BinaryExpr and expr.op in operators:
        return operands(expr.lhs, *operators) + operands(expr.rhs, *operators)
    return operands(expr.expr, *operators) if type(expr) is ParenExpr else [expr]

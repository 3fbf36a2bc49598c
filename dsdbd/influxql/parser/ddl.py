"""Parsers for statements that change metadata or delete data.

Each function is called after the leading keywords of its statement have been consumed.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from dsdbd.influxql.ast import (
    AlterDatabase,
    AlterMeasurement,
    AlterRetentionPolicy,
    BackfillContinuousQuery,
    CreateContinuousQuery,
    CreateDatabase,
    CreateRetentionPolicy,
    CreateSubscription,
    CreateUser,
    Delete,
    Downsample,
    DropContinuousQuery,
    DropDatabase,
    DropField,
    DropRetentionPolicy,
    DropSeries,
    DropServer,
    DropShard,
    DropSubscription,
    Explain,
    ExplainDelete,
    ExplainDownsampling,
    ExplainSize,
    Expr,
    Grant,
    GrantAdmin,
    GrantToken,
    KillQuery,
    Measurement,
    PolicyOptions,
    Privilege,
    RenameField,
    RenameTagKey,
    RenameTagValue,
    Revoke,
    RevokeAdmin,
    RevokeToken,
    ServerRole,
    SetPassword,
    Source,
    Statement,
    Undrop,
    UndropDatabase,
    UndropRetentionPolicy,
    UndropShard,
    called_functions,
)
from dsdbd.influxql.durations import format_duration
from dsdbd.influxql.parser import tokens
from dsdbd.influxql.parser.cursor import Cursor
from dsdbd.influxql.parser.expressions import parse_expr
from dsdbd.influxql.parser.select import (
    IntoClause,
    group_by_interval_ns,
    parse_select,
    parse_sources,
    parse_where,
)
from dsdbd.limits import MAX_SHARDS_PER_GROUP, MIN_POLICY_BYTES
from dsdbd.model.database_options import NO_OPTIONS, DatabaseOptions
from dsdbd.model.measurement_list import MeasurementList
from dsdbd.text.sizes import parse_size, size_literal

_DATABASE_OPTIONS = ("DURATION", "NAME", "REPLICATION", "SHARD")
_METRIC_OPTIONS = ("REPLICA", "OTLP")
_POLICY_OPTIONS = ("DURATION", "REPLICATION", "SHARD", "DEFAULT")
_CONSISTENCY = "CONSISTENCY"
"""The name of the consistency option. It is not reserved, so it remains a valid tag or field name."""
_READ = "READ"
_PARTITION = "PARTITION"
_OWN_OPTIONS = (_CONSISTENCY, _READ, _PARTITION, "SHARDS", "MAX")
_DOWNSAMPLE = "DOWNSAMPLE"
_CONSISTENCY_LEVELS = {"ANY": "any", "ONE": "one", "QUORUM": "quorum", "ALL": "all", "DEFAULT": ""}
_READ_LEVELS = {"ONE": "one", "QUORUM": "quorum", "DEFAULT": ""}

# --- databases and retention policies


def parse_create_database(cursor: Cursor) -> CreateDatabase:
    """Parse CREATE DATABASE. WITH requires at least one option; options may appear in any order, once each."""
    name = cursor.identifier()
    if not cursor.accept("WITH"):
        return CreateDatabase(name)
    if cursor.keyword() not in (*_DATABASE_OPTIONS, *_OWN_OPTIONS, *_METRIC_OPTIONS):
        raise cursor.expected(cursor.peek(), *_DATABASE_OPTIONS)
    given: set[str] = set()
    policy, options = PolicyOptions(), NO_OPTIONS
    while (kind := _option(cursor, (*_DATABASE_OPTIONS, *_METRIC_OPTIONS), given)) is not None:
        if kind == "SHARD":  # Only this statement accepts INF.
            cursor.expect("DURATION")
            policy = replace(policy, shard_duration_ns=cursor.duration())
        elif kind in _METRIC_OPTIONS:
            options = _metric_option(cursor, kind, options)
        else:
            policy = replace(policy, **_policy_option(cursor, kind))
    return CreateDatabase(name, None if given.issubset(_METRIC_OPTIONS) else policy, options)


def _alter_database(cursor: Cursor) -> AlterDatabase:
    name, options = cursor.identifier(), NO_OPTIONS
    given: set[str] = set()
    while cursor.keyword() in _METRIC_OPTIONS and (kind := _option(cursor, _METRIC_OPTIONS, given)):
        options = _metric_option(cursor, kind, options)
    if not options:
        raise cursor.expected(cursor.peek(), "REPLICA LABEL", "OTLP TRANSLATION")
    return AlterDatabase(name, options)


def _metric_option(cursor: Cursor, kind: str, options: DatabaseOptions) -> DatabaseOptions:
    """Parse the rest of a clause that starts with one of ``_METRIC_OPTIONS``, and add it to ``options``."""
    cursor.expect_word("LABEL" if kind == "REPLICA" else "TRANSLATION")
    is_on = not cursor.accept_word("OFF")
    if kind == "OTLP":
        if is_on and not cursor.accept_word("PROMETHEUS"):
            raise cursor.expected(cursor.peek(), "PROMETHEUS", "OFF")
        return replace(options, translates_otlp=is_on)
    if is_on and (cursor.kind != "IDENT" or not cursor.text):
        raise cursor.expected(cursor.peek(), "OFF or a label name, unquoted or in double quotes")
    return replace(options, replica_label=cursor.identifier() if is_on else "")


def parse_create_policy(cursor: Cursor) -> CreateRetentionPolicy:
    """Parse a CREATE RETENTION POLICY statement."""
    name, database = _name_on_database(cursor)
    cursor.expect("DURATION")
    duration_ns = cursor.duration()
    cursor.expect("REPLICATION")
    statement = CreateRetentionPolicy(name, database, duration_ns, cursor.replication())
    given: set[str] = set()
    while (kind := cursor.keyword()) in ("SHARD", "DEFAULT", *_OWN_OPTIONS, _DOWNSAMPLE) and kind not in given:
        cursor.advance()
        # As in InfluxDB, SHARD DURATION must precede DEFAULT. DSDB's own options may appear in any position.
        given |= {kind, "SHARD"} if kind == "DEFAULT" else {kind}
        statement = replace(statement, **_policy_option(cursor, kind))
    if kind in _OWN_OPTIONS:
        raise cursor.error_at(f"found duplicate {kind} option", cursor.peek().at)
    return statement


def parse_alter(cursor: Cursor) -> Statement:
    """Parse ALTER RETENTION POLICY, ALTER MEASUREMENT, ALTER DATABASE or ALTER TOKEN.

    If no form matches, the syntax error lists only RETENTION as the expected keyword.
    """
    if cursor.accept("DATABASE"):
        return _alter_database(cursor)
    if cursor.accept("MEASUREMENT"):
        return _alter_measurement(cursor)
    if cursor.accept_word("TOKEN"):
        return tokens.parse_alter_token(cursor)
    cursor.expect("RETENTION", "POLICY")
    return parse_alter_policy(cursor)


def _alter_measurement(cursor: Cursor) -> Statement:
    name = cursor.identifier()
    if cursor.accept("DROP"):
        cursor.expect("FIELD")
        return DropField(name, cursor.identifier())
    if not cursor.accept_word("RENAME"):
        raise cursor.expected(cursor.peek(), "RENAME", "DROP")
    if cursor.accept("TO"):
        return AlterMeasurement(name, cursor.identifier())
    if cursor.accept("FIELD"):
        field = cursor.identifier()
        cursor.expect("TO")
        return RenameField(name, field, cursor.identifier())
    if not cursor.accept("TAG"):
        raise cursor.expected(cursor.peek(), "TO", "FIELD", "TAG")
    key = cursor.identifier()
    if cursor.accept("TO"):
        return RenameTagKey(name, key, cursor.identifier())
    if not cursor.accept_word("VALUE"):
        raise cursor.expected(cursor.peek(), "TO", "VALUE")
    value = cursor.string()
    cursor.expect("TO")
    return RenameTagValue(name, key, value, cursor.string())


def parse_alter_policy(cursor: Cursor) -> AlterRetentionPolicy:
    """Parse ALTER RETENTION POLICY. At least one option is required; options may appear in any order, once each."""
    name = "default" if cursor.accept("DEFAULT") else cursor.identifier()
    cursor.expect("ON")
    database = cursor.identifier()
    if cursor.keyword() not in (*_POLICY_OPTIONS, *_OWN_OPTIONS, _DOWNSAMPLE):
        raise cursor.expected(cursor.peek(), *_POLICY_OPTIONS)
    given: set[str] = set()
    statement = AlterRetentionPolicy(name, database)
    while (kind := _option(cursor, (*_POLICY_OPTIONS, _DOWNSAMPLE), given)) is not None:
        statement = replace(statement, **_policy_option(cursor, kind))
    return statement


def parse_drop_database(cursor: Cursor) -> DropDatabase:
    """Parse a DROP DATABASE statement."""
    return DropDatabase(cursor.identifier(), now=cursor.accept_word("NOW"))


def parse_drop_policy(cursor: Cursor) -> DropRetentionPolicy:
    """Parse a DROP RETENTION POLICY statement."""
    return DropRetentionPolicy(*_name_on_database(cursor), now=cursor.accept_word("NOW"))


def parse_drop_shard(cursor: Cursor) -> DropShard:
    """Parse a DROP SHARD statement."""
    return DropShard(cursor.unsigned(), now=cursor.accept_word("NOW"))


def parse_undrop(cursor: Cursor) -> Statement:
    """Parse an UNDROP statement for a database, a retention policy, a shard or the ID of a dropped object."""
    if cursor.accept("DATABASE"):
        return UndropDatabase(cursor.identifier(), _new_name(cursor))
    if cursor.accept("RETENTION"):
        cursor.expect("POLICY")
        return UndropRetentionPolicy(*_name_on_database(cursor), _new_name(cursor))
    if cursor.accept("SHARD"):
        return UndropShard(cursor.unsigned(), _new_name(cursor))
    if cursor.kind != "INTEGER":
        raise cursor.expected(cursor.peek(), "DATABASE", "RETENTION", "SHARD", "id")
    return Undrop(cursor.unsigned(), _new_name(cursor))


def _name_on_database(cursor: Cursor) -> tuple[str, str]:
    name = cursor.identifier()
    cursor.expect("ON")
    return name, cursor.identifier()


def _new_name(cursor: Cursor) -> str | None:
    return cursor.identifier() if cursor.accept("AS") else None


def _option(cursor: Cursor, options: tuple[str, ...], given: set[str]) -> str | None:
    token = cursor.peek()
    kind = cursor.keyword()
    if kind in given:
        raise cursor.error_at(f"found duplicate {kind} option", token.at)
    if kind not in (*options, *_OWN_OPTIONS):
        return None
    given.add(kind)
    cursor.advance()
    return kind


def _policy_option(cursor: Cursor, kind: str) -> dict[str, object]:
    """Parse the rest of a clause of a retention policy, and return the attribute that it sets."""
    if kind == _READ:
        cursor.expect_word(_CONSISTENCY)
    clauses: dict[str, tuple[str, Callable[[Cursor], object]]] = {
        "NAME": ("name", Cursor.identifier),
        "DURATION": ("duration_ns", Cursor.duration),
        "REPLICATION": ("replication", Cursor.replication),
        "SHARD": ("shard_duration_ns", _shard_duration),
        "SHARDS": ("shard_count", _shard_count),
        "MAX": ("max_bytes", _max_size),
        "DEFAULT": ("default", lambda _: True),
        _CONSISTENCY: ("consistency", _consistency_level),
        _READ: ("read_consistency", partial(_consistency_level, levels=_READ_LEVELS)),
        _PARTITION: ("partition_by", _partition),
        _DOWNSAMPLE: ("downsample", _downsample),
    }
    attribute, parse = clauses[kind]
    return {attribute: parse(cursor)}


def _partition(cursor: Cursor) -> str | bool:
    """Parse the rest of a PARTITION clause. AUTO is returned as True, and OFF as False."""
    if cursor.accept_word("AUTO"):
        return True
    if cursor.accept_word("OFF"):
        return False
    if not cursor.accept("BY"):
        raise cursor.expected(cursor.peek(), "BY", "AUTO", "OFF")
    if cursor.kind != "IDENT":
        raise cursor.expected(cursor.peek(), "a tag key, unquoted or in double quotes")
    if not cursor.quoted and (word := cursor.text.upper()) in ("AUTO", "OFF"):
        raise cursor.error_at(f"write PARTITION {word} without BY, or double-quote the tag key", cursor.peek().at)
    tag = cursor.identifier()
    if cursor.accept(","):
        raise cursor.error_at("PARTITION BY accepts only one tag key", cursor.previous.at)
    return tag


def _shard_count(cursor: Cursor) -> int:
    """Parse the rest of a SHARDS clause. AUTO is returned as 0."""
    if cursor.accept_word("AUTO"):
        return 0
    token = cursor.take()
    if token.kind != "INTEGER" or len(token.text) > 19 or not 1 <= int(token.text) <= MAX_SHARDS_PER_GROUP:
        raise cursor.expected(token, f"AUTO or a number of shards from 1 to {MAX_SHARDS_PER_GROUP}")
    return int(token.text)


def _max_size(cursor: Cursor) -> int:
    """Parse the rest of a MAX SIZE clause. OFF and INF are returned as 0."""
    cursor.expect_word("SIZE")
    if cursor.accept_word("OFF") or cursor.accept("INF"):
        return 0
    token = cursor.take()
    text = token.text if token.kind in ("DURATIONVAL", "INTEGER", "NUMBER", "STRING") else ""
    if token.kind in ("INTEGER", "NUMBER") and cursor.kind == "IDENT" and (parse_size(text + cursor.text) is not None):
        text += cursor.take().text
    if (size_bytes := parse_size(text)) is None:
        raise cursor.expected(token, "OFF or a size with one of the units MB, GB, TB, MiB, GiB and TiB, such as 10GB")
    if not MIN_POLICY_BYTES <= size_bytes < 1 << 63:
        reason = "too large" if size_bytes >> 63 else f"below the minimum of {size_literal(MIN_POLICY_BYTES)}"
        raise cursor.error_at(f"the size {text} is {reason}; to remove the limit, write MAX SIZE OFF", token.at)
    return size_bytes


def _downsample(cursor: Cursor) -> Downsample:
    """Parse the rest of a DOWNSAMPLE clause."""
    if cursor.accept_word("OFF"):
        return Downsample()
    if not cursor.accept("TO"):
        raise cursor.expected(cursor.peek(), "TO", "OFF")
    at = cursor.peek().at
    interval_ns = cursor.duration(infinite=False)
    if not interval_ns:
        raise cursor.error_at("the downsampling interval must not be zero", at)
    cursor.expect_word("AFTER")
    after_ns = cursor.duration(infinite=False)
    return Downsample(interval_ns, after_ns, _exemptions(cursor) if cursor.accept_word("EXCEPT") else None)


def _exemptions(cursor: Cursor) -> MeasurementList:
    """Parse NONE, or a list of names and regexes. The result is sorted, so that equivalent lists are equal."""
    if cursor.accept_word("NONE"):
        return MeasurementList()
    names, patterns = set(), set()
    while True:
        if cursor.kind == "IDENT":
            names.add(cursor.identifier())
        elif (pattern := cursor.regex()) is not None:
            patterns.add(pattern)
        else:
            raise cursor.expected(cursor.peek(), "identifier", "regex")
        if not cursor.accept(","):
            return MeasurementList(tuple(sorted(names)), tuple(sorted(patterns)))


def _consistency_level(cursor: Cursor, levels: dict[str, str] = _CONSISTENCY_LEVELS) -> str:
    """Parse the level after CONSISTENCY. DEFAULT is returned as an empty string."""
    token = cursor.take()
    level = levels.get(token.text.upper() or token.kind)
    if level is None:
        raise cursor.expected(token, *levels)
    return level


def _shard_duration(cursor: Cursor) -> int:
    cursor.expect("DURATION")
    token = cursor.peek()
    if token.kind == "INF":
        raise cursor.error_at("invalid duration INF for shard duration", token.at)
    return cursor.duration()


# --- deletion


def parse_delete(cursor: Cursor) -> Delete:
    """Parse a DELETE statement."""
    sources, condition = _deletion(cursor)
    return Delete(sources, condition)


def parse_drop_series(cursor: Cursor) -> DropSeries:
    """Parse a DROP SERIES statement."""
    sources, condition = _deletion(cursor)
    return DropSeries(sources, condition)


def _deletion(cursor: Cursor) -> tuple[tuple[Source, ...], Expr | None]:
    first = cursor.peek()
    sources: tuple[Source, ...] = parse_sources(cursor) if cursor.accept("FROM") else ()
    for source in sources:
        # A delete applies to every retention policy of the selected database.
        if isinstance(source, Measurement) and source.retention_policy:
            raise cursor.error_at("retention policy not supported", 0)
        if isinstance(source, Measurement) and source.database:
            raise cursor.error_at("database not supported", 0)
    condition = parse_where(cursor)
    if not sources and condition is None:
        raise cursor.expected(first, "FROM", "WHERE")
    return sources, condition


# --- nodes


def parse_drop_server(cursor: Cursor, role: ServerRole) -> DropServer:
    """Parse the node ID and the optional FORCE keyword of DROP [META | DATA] SERVER."""
    node_id = cursor.unsigned()
    return DropServer(node_id, role, force=cursor.accept_word("FORCE"))


# --- users


def parse_create_user(cursor: Cursor) -> CreateUser:
    """Parse a CREATE USER statement."""
    name = cursor.identifier()
    cursor.expect("WITH", "PASSWORD")
    is_hash = cursor.accept_word("HASH")
    password = cursor.string()
    admin = cursor.accept("WITH")
    if admin:
        cursor.expect("ALL", "PRIVILEGES")
    return CreateUser(name, password, admin, is_hash)


def parse_set_password(cursor: Cursor) -> SetPassword:
    """Parse a SET PASSWORD FOR statement."""
    name = cursor.identifier()
    cursor.expect("=")
    return SetPassword(name, cursor.string())


def parse_grant(cursor: Cursor) -> Statement:
    """Parse a GRANT statement."""
    return _privilege_change(cursor, "TO", Grant, GrantAdmin)


def parse_revoke(cursor: Cursor) -> Statement:
    """Parse a REVOKE statement."""
    return _privilege_change(cursor, "FROM", Revoke, RevokeAdmin)


def _privilege_change(
    cursor: Cursor, user_word: str, kind: type[Grant | Revoke], admin: type[GrantAdmin | RevokeAdmin]
) -> Statement:
    """Parse the rest of GRANT or REVOKE. After ALL, ``user_word`` (TO or FROM) is accepted instead of ON."""
    token = cursor.peek()
    if token.kind not in {"READ", "WRITE", "ALL"}:
        raise cursor.expected(token, "READ", "WRITE", "ALL [PRIVILEGES]")
    cursor.take()
    everything = token.kind == "ALL"
    if everything:
        cursor.accept("PRIVILEGES")
    allowed = ("ON", user_word) if everything else ("ON",)
    if cursor.peek().kind not in allowed:
        raise cursor.expected(cursor.peek(), *allowed)
    if cursor.take().kind == user_word:
        return admin(cursor.identifier())
    access = tokens.parse_scope(cursor, Privilege[token.kind])
    cursor.expect(user_word)
    is_keyword, at = cursor.keyword() == "TOKEN", cursor.peek().start
    name = cursor.identifier()
    if is_keyword and cursor.kind not in (";", "EOF"):  # A user can be named "token".
        return (GrantToken if kind is Grant else RevokeToken)(access, cursor.identifier())
    if access.policy or access.organization:
        raise cursor.error_at(f"users have privileges on whole databases; for a token, use {user_word} TOKEN name", at)
    return kind(access.privilege, access.database, name)


# --- continuous queries, subscriptions, running queries


def parse_create_continuous_query(cursor: Cursor) -> CreateContinuousQuery:
    """Parse a CREATE CONTINUOUS QUERY statement and validate its GROUP BY and RESAMPLE intervals."""
    name, database = _name_on_database(cursor)
    every_ns, for_ns = _resample(cursor) if cursor.accept("RESAMPLE") else (0, 0)
    cursor.expect("BEGIN", "SELECT")
    source = parse_select(cursor, IntoClause.REQUIRED)
    last = cursor.previous
    interval_ns, problem = 0, None
    try:
        interval_ns = group_by_interval_ns(source)
    except ValueError as error:
        problem = str(error)
    if interval_ns == 0 and called_functions(source.fields):
        raise cursor.expected(last, "GROUP BY time(...)", *([problem] if problem else []))
    cursor.expect("END")
    if problem:
        raise cursor.error(problem)
    least_ns = max(interval_ns, every_ns)
    if for_ns and least_ns > for_ns:
        raise cursor.error(
            "FOR duration must be >= GROUP BY time duration:"
            f" must be a minimum of {format_duration(least_ns)}, got {format_duration(for_ns)}"
        )
    return CreateContinuousQuery(name, database, source, every_ns, for_ns)


def _resample(cursor: Cursor) -> tuple[int, int]:
    every_ns = cursor.duration(infinite=False) if cursor.accept("EVERY") else 0
    for_ns = cursor.duration(infinite=False) if cursor.accept("FOR") else 0
    if not every_ns and not for_ns:
        raise cursor.expected(cursor.peek(), "EVERY", "FOR")
    return every_ns, for_ns


def parse_backfill(cursor: Cursor) -> BackfillContinuousQuery:
    """Parse a BACKFILL CONTINUOUS QUERY statement."""
    name, database = _name_on_database(cursor)
    cursor.expect("FROM")
    start = parse_expr(cursor)
    end = parse_expr(cursor) if cursor.accept("TO") else None
    removes_orphans = cursor.accept_word("REMOVE")
    if removes_orphans and not cursor.accept_word("ORPHANS"):
        raise cursor.expected(cursor.peek(), "ORPHANS")
    return BackfillContinuousQuery(name, database, start, end, removes_orphans)


def parse_drop_continuous_query(cursor: Cursor) -> DropContinuousQuery:
    """Parse a DROP CONTINUOUS QUERY statement."""
    return DropContinuousQuery(*_name_on_database(cursor))


def parse_create_subscription(cursor: Cursor) -> CreateSubscription:
    """Parse a CREATE SUBSCRIPTION statement."""
    name, database, policy = _subscription_name(cursor)
    cursor.expect("DESTINATIONS")
    if cursor.peek().kind not in {"ALL", "ANY"}:
        raise cursor.expected(cursor.peek(), "ALL", "ANY")
    mode = cursor.take().kind
    return CreateSubscription(name, database, policy, mode, cursor.strings())


def parse_drop_subscription(cursor: Cursor) -> DropSubscription:
    """Parse a DROP SUBSCRIPTION statement."""
    name, database, policy = _subscription_name(cursor)
    return DropSubscription(name, database, policy)


def _subscription_name(cursor: Cursor) -> tuple[str, str, str]:
    name, database = _name_on_database(cursor)
    if not cursor.adjacent("."):
        raise cursor.expected_adjacent(".")
    cursor.take()
    return name, database, cursor.identifier()


def parse_kill_query(cursor: Cursor) -> KillQuery:
    """Parse a KILL QUERY statement."""
    query_id = cursor.unsigned()
    return KillQuery(query_id, cursor.identifier() if cursor.accept("ON") else None)


def parse_explain(cursor: Cursor) -> Explain | ExplainDelete | ExplainDownsampling | ExplainSize:
    """Parse an EXPLAIN or EXPLAIN ANALYZE statement."""
    if cursor.accept("DELETE"):
        return ExplainDelete(parse_delete(cursor))
    if cursor.accept("DROP"):
        cursor.expect("SERIES")
        return ExplainDelete(parse_drop_series(cursor))
    if cursor.kind in ("ALTER", "CREATE"):
        first = cursor.take()
        if not cursor.accept("RETENTION"):
            raise cursor.expected(first, "SELECT")
        cursor.expect("POLICY")
        change = parse_alter_policy(cursor) if first.kind == "ALTER" else parse_create_policy(cursor)
        if change.max_bytes is not None and change.downsample is not None:
            raise cursor.error_at("EXPLAIN accepts either DOWNSAMPLE or MAX SIZE; explain them separately", first.at)
        if change.max_bytes is not None or (change.duration_ns is not None and change.downsample is None):
            return ExplainSize(change)
        if change.downsample is None:
            raise cursor.expected(cursor.peek(), _DOWNSAMPLE)
        return ExplainDownsampling(change)
    analyze = cursor.accept("ANALYZE")
    cursor.expect("SELECT")
    return Explain(parse_select(cursor), analyze)

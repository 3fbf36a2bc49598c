"""Handlers that change field types, descriptions of metrics, continuous queries and subscriptions."""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from msgspec.structs import replace

from dsdbd.meta.apply.handler import require_database, require_policy
from dsdbd.meta.refusals import refusal, subscription_url_invalid
from dsdbd.meta.results import FieldConflict, FixedFieldTypes
from dsdbd.meta.state import ContinuousQuery, Subscription
from dsdbd.meta.state.changes import with_database, with_policy
from dsdbd.meta.state.lookups import room_for_descriptions

if TYPE_CHECKING:
    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import (
        CreateContinuousQuery,
        CreateFields,
        CreateSubscription,
        DescribeMetrics,
        DropContinuousQuery,
        DropMeasurementSchema,
        DropSubscription,
        RecordContinuousQueryRuns,
    )
    from dsdbd.meta.state import FieldTypes, MetaState

SUBSCRIPTION_SCHEMES = ("http", "https", "udp")


def create_fields(state: MetaState, command: CreateFields, _context: Context) -> Applied:
    """Record the types of new fields, and return the types of all requested fields."""
    database, policy = require_policy(state, command.database, command.policy)
    changes: dict[str, FieldTypes] = {}
    held: dict[str, FieldTypes] = {}
    conflicts: list[FieldConflict] = []
    for measurement, asked in command.fields.items():
        known = policy.schema.get(measurement) or {}
        holds = {field: known.get(field, kind) for field, kind in asked.items()}
        held[measurement] = holds
        conflicts += [
            FieldConflict(measurement, field, kind, holds[field])
            for field, kind in asked.items()
            if holds[field] is not kind
        ]
        new = {field: kind for field, kind in asked.items() if field not in known}
        if new:
            changes[measurement] = {**known, **new}
    if changes:
        policy = replace(policy, schema=policy.schema.with_items(changes))
        state = with_database(state, with_policy(database, policy))
    return state, FixedFieldTypes(held, tuple(conflicts))


def describe_metrics(state: MetaState, command: DescribeMetrics, context: Context) -> Applied:
    """Record descriptions of metrics. A database that has been dropped is ignored."""
    if (database := state.databases.get(command.database)) is None:
        return state, None
    room_bytes = room_for_descriptions(state, database.name)
    descriptions = database.descriptions.plus(command.descriptions, context.now_ns, room_bytes)
    if descriptions is database.descriptions:
        return state, None
    return with_database(state, replace(database, descriptions=descriptions)), None


def drop_measurement_schema(state: MetaState, command: DropMeasurementSchema, _context: Context) -> Applied:
    """Remove a measurement's field types and descriptions, so that new points can define different types."""
    database = require_database(state, command.database)
    descriptions = database.descriptions.without(command.measurement)
    changed = database if descriptions is database.descriptions else replace(database, descriptions=descriptions)
    for policy in database.policies.values():
        schema = policy.schema.without(command.measurement)
        if schema is not policy.schema:
            changed = with_policy(changed, replace(policy, schema=schema))
    if changed is database:
        return state, None
    return with_database(state, changed), None


def create_continuous_query(state: MetaState, command: CreateContinuousQuery, _context: Context) -> Applied:
    """Store a continuous query; reject it if a different query with the same name exists."""
    database = require_database(state, command.database)
    existing = database.continuous_queries.get(command.name)
    if existing is not None:
        if existing.query.lower() != command.query.lower():
            raise refusal("continuous_query_exists")
        return state, None
    queries = {**database.continuous_queries, command.name: ContinuousQuery(command.name, command.query)}
    return with_database(state, replace(database, continuous_queries=queries)), None


def drop_continuous_query(state: MetaState, command: DropContinuousQuery, _context: Context) -> Applied:
    """Remove a continuous query."""
    database = state.databases.get(command.database)
    if database is None or command.name not in database.continuous_queries:
        return state, None
    queries = {name: query for name, query in database.continuous_queries.items() if name != command.name}
    return with_database(state, replace(database, continuous_queries=queries)), None


def record_continuous_query_runs(state: MetaState, command: RecordContinuousQueryRuns, _context: Context) -> Applied:
    """Store the progress of continuous queries; the last report wins, even if a clock was set back."""
    for run in command.runs:
        database = state.databases.get(run.database)
        query = None if database is None else database.continuous_queries.get(run.name)
        if database is None or query is None or query.last_run_ns == run.last_run_ns:
            continue
        queries = {**database.continuous_queries, run.name: replace(query, last_run_ns=run.last_run_ns)}
        state = with_database(state, replace(database, continuous_queries=queries))
    return state, None


def create_subscription(state: MetaState, command: CreateSubscription, _context: Context) -> Applied:
    """Add a subscription to a retention policy."""
    for url in command.destinations:
        if not _is_destination(url):
            raise subscription_url_invalid(url)
    database, policy = require_policy(state, command.database, command.policy)
    if any(subscription.name == command.name for subscription in policy.subscriptions):
        raise refusal("subscription_exists")
    added = Subscription(command.name, command.mode, command.destinations)
    policy = replace(policy, subscriptions=(*policy.subscriptions, added))
    return with_database(state, with_policy(database, policy)), None


def drop_subscription(state: MetaState, command: DropSubscription, _context: Context) -> Applied:
    """Remove a subscription from a retention policy."""
    database, policy = require_policy(state, command.database, command.policy)
    left = tuple(subscription for subscription in policy.subscriptions if subscription.name != command.name)
    if len(left) == len(policy.subscriptions):
        raise refusal("subscription_not_found")
    return with_database(state, with_policy(database, replace(policy, subscriptions=left))), None


def _is_destination(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return parts.scheme in SUBSCRIPTION_SCHEMES and bool(parts.hostname) and bool(parts.port)
    except ValueError:  # a non-numeric port or an unclosed bracket
        return False

"""The query planner, which turns a statement and its source schemas into a plan, following InfluxDB 1.x.

All functions are pure. ``validation`` and ``call_validation`` reject the statements that InfluxDB rejects, before any
data is read. ``sources`` resolves databases, retention policies and measurements. ``planner`` builds the plan using
``select_list`` (wildcards and column names), ``calls`` (function arguments and types) and ``conditions`` (which splits
WHERE into a tag predicate for the index and a row filter). ``by_types`` handles fields whose type differs between
measurements, and ``deletion`` plans DELETE and DROP SERIES.

Subqueries are planned in two passes (``subqueries``). Names are resolved from the innermost statement outwards, because
a subquery's columns are the fields of the outer statement. Plans are then built from the outermost statement inwards,
because a subquery inherits the time range, GROUP BY and sort order (``subquery_scope``).
"""

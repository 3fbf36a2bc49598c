"""The InfluxQL query engine: schema discovery, planning, partial execution on shards, merging and output.

A SELECT runs in the following steps. Plans, schemas and partial results are serializable, so each step can run on a
different node.

- ``qualify_sources`` fills in databases and retention policies, and ``sources_of`` lists the measurements to read.
- One owner of each shard returns its ``shard_schema``, and ``merge_schemas`` combines the schemas.
- ``plan_by_types`` plans the statement once for each set of measurements with compatible field types. ``paginate``
  splits a plan with a large result into smaller plans whose results are concatenated.
- ``run_partial`` runs a plan on the node that stores the shards. ``merge`` merges the partial results, and ``finish``
  computes the final rows.
- ``output/`` streams the rows to the client as JSON, CSV, MessagePack or Arrow.

Every aggregate is implemented as partial, merge and finish steps, so the result does not depend on the number of nodes.
The engine performs no network I/O and is unaware of the cluster: ``coordinator/reads`` chooses the nodes and calls
these functions. Messages, JSON and status codes match InfluxDB 1.6.7. Intentional differences are listed in
``docs/reference/influxdb-differences.md``, and tests compare against a real InfluxDB if it is installed.
"""

from __future__ import annotations

from dsdbd.query.cancel import QueryCancelled
from dsdbd.query.execution.finish import finish
from dsdbd.query.execution.partial_result import (
    PartialCollector,
    PartialResult,
    SchemaAndPartial,
    TooManyRows,
    decode_partial,
    encode_partial,
    merge,
)
from dsdbd.query.execution.row_batches import RowBatches, decode_batches, encode_batches, read_batches, scan_batches
from dsdbd.query.execution.shard_runner import run_aggregates, run_groups, run_partial
from dsdbd.query.execution.size_estimates import is_small_plan, is_small_result, is_small_schema, is_small_statement
from dsdbd.query.execution.subquery_shard import row_ranges, subquery_shards
from dsdbd.query.explain import explain_plan
from dsdbd.query.logical_plan import SelectPlan, decode_plan, encode_plan
from dsdbd.query.output.arrow_encoder import ArrowDocument
from dsdbd.query.output.csv_encoder import CsvWriter
from dsdbd.query.output.documents import Chunker, CsvDocument, JsonDocument, ResultPart
from dsdbd.query.output.json_encoder import StatementResult, encode_results_json
from dsdbd.query.output.json_indent import Indenter
from dsdbd.query.output.msgpack_encoder import MsgpackDocument, encode_error_msgpack, encode_results_msgpack
from dsdbd.query.output.thinning import SeriesDownsampler
from dsdbd.query.paging.pager import paginate
from dsdbd.query.paging.row_slices import RowSlices
from dsdbd.query.paging.steps import Emit, Fetch, Steps
from dsdbd.query.plan.by_types import TypedPlans, plan_by_types
from dsdbd.query.plan.deletion import MAX_NS, MIN_NS, Deletion, ValueDeletion, depends_on_fields, plan_deletions
from dsdbd.query.plan.planner import time_parts
from dsdbd.query.plan.sources import pin_fields, qualify_sources, select_measurements, sources_of, split_by_types
from dsdbd.query.plan.subqueries import NestedPlan, has_subqueries
from dsdbd.query.plan.subquery_scope import read_range, subquery_source
from dsdbd.query.schema import MeasurementSchema, decode_schema, encode_schema, merge_schemas, shard_schema
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.show.statements import Listing, are_small_listings, show_finish, show_partial
from dsdbd.query.tables.long_strings import within_text_limit
from dsdbd.query.tables.series_rows import SeriesBlock, SeriesRows, in_any_order

__all__ = [
    "MAX_NS",
    "MIN_NS",
    "ArrowDocument",
    "Chunker",
    "CsvDocument",
    "CsvWriter",
    "Deletion",
    "Emit",
    "Fetch",
    "Indenter",
    "JsonDocument",
    "Listing",
    "MeasurementSchema",
    "MsgpackDocument",
    "NestedPlan",
    "PartialCollector",
    "PartialResult",
    "QueryCancelled",
    "ResultPart",
    "RowBatches",
    "RowSlices",
    "SchemaAndPartial",
    "SelectPlan",
    "SeriesBlock",
    "SeriesDownsampler",
    "SeriesRows",
    "ShardReader",
    "StatementResult",
    "Steps",
    "TooManyRows",
    "TypedPlans",
    "ValueDeletion",
    "are_small_listings",
    "decode_batches",
    "decode_partial",
    "decode_plan",
    "decode_schema",
    "depends_on_fields",
    "encode_batches",
    "encode_error_msgpack",
    "encode_partial",
    "encode_plan",
    "encode_results_json",
    "encode_results_msgpack",
    "encode_schema",
    "explain_plan",
    "finish",
    "has_subqueries",
    "in_any_order",
    "is_small_plan",
    "is_small_result",
    "is_small_schema",
    "is_small_statement",
    "merge",
    "merge_schemas",
    "paginate",
    "pin_fields",
    "plan_by_types",
    "plan_deletions",
    "qualify_sources",
    "read_batches",
    "read_range",
    "row_ranges",
    "run_aggregates",
    "run_groups",
    "run_partial",
    "scan_batches",
    "select_measurements",
    "shard_schema",
    "show_finish",
    "show_partial",
    "sources_of",
    "split_by_types",
    "subquery_shards",
    "subquery_source",
    "time_parts",
    "within_text_limit",
]

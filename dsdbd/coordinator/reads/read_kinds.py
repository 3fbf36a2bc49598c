"""The values of ``ReadRequest.kind`` and their properties. Nodes of other releases know these names."""

from __future__ import annotations

import msgspec


class ReadKind(msgspec.Struct, frozen=True):
    """How the coordinator and the owner treat one kind of read. The defaults apply to an unknown kind.

    Attributes:
        runs: The kind of plan that the owner executes or reviews, if the request's argument is only that plan.
        is_review: The owner only reports how summaries affect the plan (``summary_review``).
        may_be_inline: A short request is first tried on the event loop.
        lists_names: The result is valid during a schema change.
        has_all_rows: The result also has the rows without the selected fields, as in SQL.
        derives_buckets: The result can have buckets of native histograms (``classic_buckets``).
        reads_dropped: A delete by value also sends it for the dropped shards that UNDROP can restore.
        always_responds: An empty response is a result. For other kinds, it means that the owner has declined.
        has_fallback: If an older owner does not know the kind, the coordinator sends other requests instead.
        is_promql: The request belongs to a PromQL query.
    """

    runs: str = ""
    is_review: bool = False
    may_be_inline: bool = False
    lists_names: bool = False
    has_all_rows: bool = False
    derives_buckets: bool = False
    reads_dropped: bool = False
    always_responds: bool = False
    has_fallback: bool = False
    is_promql: bool = False


_KINDS = {
    "schema": ReadKind(may_be_inline=True, reads_dropped=True, always_responds=True),
    "query": ReadKind(may_be_inline=True, derives_buckets=True, has_fallback=True),
    "select": ReadKind("select", may_be_inline=True, derives_buckets=True),
    "groups": ReadKind("groups"),
    "rows": ReadKind("rows", has_all_rows=True, derives_buckets=True, reads_dropped=True),
    "aggregates": ReadKind(
        "aggregates", may_be_inline=True, has_all_rows=True, derives_buckets=True, has_fallback=True
    ),
    **{
        f"review {name}": ReadKind(name, is_review=True, always_responds=True, has_fallback=True)
        for name in ("select", "groups", "rows", "aggregates")
    },
    "show": ReadKind(may_be_inline=True, lists_names=True, always_responds=True),
    "samples": ReadKind(may_be_inline=True, is_promql=True),
    "labels": ReadKind(may_be_inline=True, lists_names=True, always_responds=True, is_promql=True),
    "loads": ReadKind(lists_names=True, always_responds=True),
    "collisions": ReadKind(always_responds=True),
    "native times": ReadKind(),
    "classic points": ReadKind(),
    "whole histograms": ReadKind(reads_dropped=True),
}
_UNKNOWN = ReadKind()


def read_kind(name: str) -> ReadKind:
    """Return the properties of a kind of read."""
    return _KINDS.get(name, _UNKNOWN)

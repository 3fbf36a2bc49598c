"""``metadata``: lists the types, help texts and units of metrics."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.http.api.prometheus.query_parameters import integer_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.meta.state import RetentionPolicy
    from dsdbd.meta.state.descriptions import Descriptions

_SUFFIXES = ("", "_total", "_count", "_info")
"""The suffixes that lead from the name of a metric family to one of its measurements."""


def encode_metadata(stored: Descriptions, params: Mapping[str, str], only: RetentionPolicy | None) -> bytes:
    """Return the ``data`` of the response, for a whole database or ``only`` one part of it. Raises RequestError."""
    limit, per_metric = integer_of(params, "limit", -1), max(integer_of(params, "limit_per_metric", 0), 0)
    names = [params["metric"]] if params.get("metric") else sorted(name for name, _ in stored.metrics.items())
    if only is not None:
        names = [name for name in names if any(only.schema.get(name + suffix) for suffix in _SUFFIXES)]
    return msgspec.json.encode(
        {
            name: [{"type": one.type, "help": one.help, "unit": one.unit} for one in variants[: per_metric or None]]
            for name in (names if limit < 0 else names[:limit])
            if (variants := stored.of(name).variants)
        }
    )

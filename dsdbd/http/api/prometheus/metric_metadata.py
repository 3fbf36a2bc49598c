"""``metadata``: lists the types, help texts and units of metrics."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.http.api.prometheus.query_parameters import integer_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.meta.state.descriptions import Descriptions


def encode_metadata(stored: Descriptions, params: Mapping[str, str]) -> bytes:
    """Return the ``data`` of the response. Raises RequestError."""
    limit, per_metric = integer_of(params, "limit", -1), max(integer_of(params, "limit_per_metric", 0), 0)
    names = [params["metric"]] if params.get("metric") else sorted(name for name, _ in stored.metrics.items())
    return msgspec.json.encode(
        {
            name: [{"type": one.type, "help": one.help, "unit": one.unit} for one in variants[: per_metric or None]]
            for name in (names if limit < 0 else names[:limit])
            if (variants := stored.of(name).variants)
        }
    )

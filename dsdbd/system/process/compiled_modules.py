"""Reports which of the optional compiled modules are available."""

from __future__ import annotations

import importlib
import os

_COMPILED = {
    "line protocol": "dsdbd.model.line_protocol.compiled",
    "splitting of writes by shard": "dsdbd.model.compiled_samples",
    "digests of replicas": "dsdbd.model.compiled_digest",
    "remote write": "dsdbd.inputs.prometheus.compiled",
    "holt_winters": "dsdbd.query.functions.compiled_search",
    "JSON answers": "dsdbd.query.output.compiled_rows",
    "small scans": "dsdbd.storage.scan.compiled_scan",
    "row selection": "dsdbd.storage.blocks.compiled_ranges",
    "segment decoder": "dsdbd.storage.segment.parquet.compiled",
    "aggregates": "dsdbd.query.execution.compiled_buckets",
    "PromQL": "dsdbd.promql.compiled",
}


def compiled_modules() -> dict[str, bool]:
    """Return, for each feature with an optional C extension, whether this Python can load the extension."""
    return {purpose: _can_import(name) for purpose, name in _COMPILED.items()}


def _can_import(name: str) -> bool:
    try:
        importlib.import_module(name)
    except ImportError:
        return False
    return True


def compiled_module_warnings() -> list[str]:
    """Return a health warning if any feature has to use its pure Python fallback, unless the operator accepts that."""
    missing = [purpose for purpose, is_loaded in compiled_modules().items() if not is_loaded]
    if not missing or os.environ.get("REQUIRE_COMPILED_MODULES") == "0":
        return []
    which = "" if len(missing) == len(_COMPILED) else f" ({', '.join(missing)})"
    warning = (
        f"compiled modules are missing{which}, so writes and queries can use many times more CPU; install a C++ "
        "compiler and the Python headers, reinstall DSDB, and restart this node"
    )
    return [warning]

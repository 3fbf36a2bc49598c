"""Imports ``compiled_buckets``, which is missing if the package was built without a compiler."""

from __future__ import annotations

__all__ = ["IS_COMPILED", "compiled_buckets"]

try:
    from dsdbd.query.execution import compiled_buckets

    IS_COMPILED = True
except ImportError:
    compiled_buckets = None  # type: ignore[assignment]
    IS_COMPILED = False

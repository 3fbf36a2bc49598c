"""Imports ``compiled``, which is missing if the package was built without a compiler."""

from __future__ import annotations

__all__ = ["IS_COMPILED", "compiled"]

try:
    from dsdbd.promql import compiled

    IS_COMPILED = True
except ImportError:
    compiled = None  # type: ignore[assignment]
    IS_COMPILED = False

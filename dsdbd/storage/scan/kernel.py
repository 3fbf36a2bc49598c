"""Imports ``compiled_scan``, which is missing if the package was built without a compiler."""

from __future__ import annotations

__all__ = ["IS_COMPILED", "compiled_scan"]

try:
    from dsdbd.storage.scan import compiled_scan

    IS_COMPILED = True
except ImportError:
    compiled_scan = None  # type: ignore[assignment]
    IS_COMPILED = False

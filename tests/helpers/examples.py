"""Scales the number of property test examples to the active Hypothesis profile (see tests/conftest.py)."""

from __future__ import annotations

from hypothesis import settings


def examples(full: int) -> int:
    """Return ``full`` in the ``full`` profile, and proportionally fewer (at least one) in other profiles."""
    return max(1, full * settings.default.max_examples // 100)

"""Scales randomized tests to the active Hypothesis profile (see tests/conftest.py)."""

from __future__ import annotations

from typing import TypeVar

from hypothesis import settings

_T = TypeVar("_T")


def examples(full: int) -> int:
    """Return ``full`` in the ``full`` profile, and proportionally fewer (at least one) in other profiles."""
    return max(1, full * settings.default.max_examples // 100)


def by_profile(*, quick: _T, full: _T) -> _T:
    """Choose the seeds or the length of a randomized run: ``quick`` for both tiers, ``full`` for ``make soak``.

    ``make soak`` runs the test modules that contain the name of this function, so call it in the test module itself.
    """
    return quick if settings.default.max_examples < 100 else full

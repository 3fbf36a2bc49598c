"""Fixtures that keep the storage tests cheap."""

from __future__ import annotations

import os

import pytest


@pytest.fixture(autouse=True)
def skipped_syncs(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make fast tests check the descriptor instead of waiting for the disk. ``tests/durability`` tests the syncs."""
    if not request.node.get_closest_marker("slow"):
        for name in ("fsync", "fdatasync"):
            monkeypatch.setattr(os, name, os.fstat)

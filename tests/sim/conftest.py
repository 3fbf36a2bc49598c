"""Fixtures of the Raft simulation."""

from __future__ import annotations

import os
import random
from collections.abc import Iterator

import pysyncobj.syncobj
import pytest


@pytest.fixture
def restored_clock_and_seed(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Restore the clock of the Raft library, the sync calls and the random state, which a simulation replaces."""
    monkeypatch.setattr(pysyncobj.syncobj, "monotonicTime", pysyncobj.syncobj.monotonicTime)
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, getattr(os, name))
    state = random.getstate()
    yield
    random.setstate(state)

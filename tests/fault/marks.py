"""Pytest marks of the tests that run real nodes in a sandbox: root, Linux namespaces and loop mounts."""

from __future__ import annotations

import pytest

from tests.fault.machine import sandbox

_WHY_NOT = sandbox.missing()
IN_SANDBOX = [
    pytest.mark.root,
    pytest.mark.debian,
    pytest.mark.skipif(bool(_WHY_NOT), reason=_WHY_NOT or "runs"),
]

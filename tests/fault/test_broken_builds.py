"""Every attribute that a broken build patches exists in the product."""

from __future__ import annotations

import subprocess
import sys

import pytest

from tests.fault.broken import BREAKAGES, replace_part
from tests.fault.machine.sandbox import ROOT

_APPLY_ALL = "from tests.fault.broken import BREAKAGES, break_daemon; break_daemon(BREAKAGES)"


@pytest.mark.slow
def test_every_breakage_replaces_a_part_of_the_daemon() -> None:
    # Use a subprocess, because the patches would break later tests.
    done = subprocess.run([sys.executable, "-c", _APPLY_ALL], cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def test_patching_missing_attribute_fails() -> None:
    with pytest.raises(AttributeError):
        replace_part(subprocess, "no_such_function", None)
    with pytest.raises(KeyError):
        replace_part(dict(BREAKAGES), "no-such-breakage", None)

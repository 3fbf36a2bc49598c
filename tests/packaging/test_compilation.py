"""A build without a compiler. ``test_deb.py`` builds with one."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

REPOSITORY = Path(__file__).parents[2]


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_a_missing_compiler_is_reported_once_and_the_build_succeeds(tmp_path):
    for name in ("dsdbd", "dsdb_cli", "dsdb_tools"):
        shutil.copytree(
            REPOSITORY / name, tmp_path / name, ignore=shutil.ignore_patterns("__pycache__", "*.so", "*.cpp")
        )
    for name in ("README.md", "pyproject.toml", "setup.py"):
        shutil.copy(REPOSITORY / name, tmp_path)
    variables = {"CC": "absent", "CXX": "absent", "REQUIRE_COMPILED_MODULES": "0", "PIP_COMPILE": "false"}
    command = [Path(sys.base_prefix) / "bin/python3", "-m", "pip", "wheel", "--verbose", "--no-deps", "."]
    done = subprocess.run(command, cwd=tmp_path, env=os.environ | variables, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert (done.stdout + done.stderr).count("no C++ compiler") == 1

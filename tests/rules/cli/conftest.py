"""Fixtures for running the CLI on the clock of an in-process cluster."""

import os

import pytest

from tests.inprocess.programs import run_cli


@pytest.fixture(autouse=True)
def dsdb(tmp_path, tmp_path_factory, monkeypatch):
    """Return a function that runs `dsdb` in the test's directory, without the user's settings and files."""
    for name in [name for name in os.environ if name.startswith(("DSDB_", "INFLUX", "XDG_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path_factory.mktemp("home")))
    monkeypatch.chdir(tmp_path)
    return run_cli

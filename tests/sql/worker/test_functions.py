"""User-defined SQL functions loaded from a Python file."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import duckdb
import pytest
from msgspec.structs import replace

from dsdbd.config import load_config
from dsdbd.sql.execution.worker_setup import WorkerSetups
from dsdbd.sql.protocol import FunctionsSource, Ready
from dsdbd.sql.worker.functions import add_functions, load_functions
from dsdbd.system.memory.memory_budget import MemoryBudget

FILE = """
{future}
import numpy as np
import pyarrow.compute as pc
from os.path import join

def fahrenheit(celsius: float) -> float:
    return pc.add(pc.multiply(celsius, 1.8), 32)

def joined(words: "VARCHAR[]", by: str) -> str:
    return pc.binary_join(words.combine_chunks(), by.combine_chunks())

def rounded(number: float) -> int:
    return np.asarray(number).round().astype(int)

def _hidden(number: float) -> float:
    return number

def helper(number):
    return number
"""


def read_functions(path):
    return load_functions([FunctionsSource(str(path), path.read_bytes())])


def asked(path: Path, text: str) -> Any:
    functions = read_functions(path)
    assert not functions.problem
    with duckdb.connect() as connection:
        add_functions(connection, functions.found)
        return connection.execute(text).fetchall()


@pytest.mark.slow
@pytest.mark.parametrize("future", ["", "from __future__ import annotations"])
def test_annotated_functions_are_available_in_sql(tmp_path: Path, future: str) -> None:
    path = tmp_path / "functions.py"
    path.write_text(FILE.format(future=future))
    assert [one.name for one in read_functions(path).found] == ["fahrenheit", "joined", "rounded"]
    rows = asked(path, "SELECT fahrenheit(c), rounded(c), joined(['a', 'b'], '-') FROM (VALUES (100), (NULL)) t(c)")
    assert rows == [(212.0, 100, "a-b"), (None, None, "a-b")]


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("x = 1\nx.y()", "AttributeError at line 2: "),
        ("def f(:", "SyntaxError"),
        ("import sys\nsys.exit(3)", "SystemExit at line 2"),
        ("def f(a: 'NIX') -> int: return a", "NIX"),
        ("def round(a: int) -> int: return a", "already exists"),
    ],
)
def test_load_errors_are_reported(tmp_path: Path, text: str, problem: str) -> None:
    path = tmp_path / "functions.py"
    path.write_text(text)
    read = read_functions(path)
    assert not read.found
    assert read.problem.startswith(f"{path}: ")
    assert problem in read.problem


def test_previous_version_is_used_after_a_load_error(tmp_path: Path) -> None:
    path = tmp_path / "functions.py"
    config = load_config(None, {}, base=str(tmp_path))
    config, setups = replace(config, sql=replace(config.sql, functions_file=path)), WorkerSetups(MemoryBudget())

    def start_worker(config):
        setup = setups.next_setup(config)
        functions = load_functions(setup.functions)
        setups.note_ready(setup, Ready(functions.problem, ""))
        return [one.name for one in functions.found], functions.problem.removeprefix(f"{path}: ").split(" ")[0]

    assert start_worker(config) == ([], "FileNotFoundError:")
    path.write_text("def one(a: int) -> int: return a")
    config = replace(config)
    assert start_worker(config) == (["one"], "")
    path.write_text("oops")
    assert start_worker(config) == (["one"], "")
    assert start_worker(replace(config)) == (["one"], "NameError")
    path.write_text("def two(a: int) -> int: return a")
    assert start_worker(replace(config)) == (["two"], "")

"""Tests that the lint step for the source rules detects each kind of violation."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.tidy.__main__ import main

if TYPE_CHECKING:
    from pathlib import Path


def write(root: Path, name: str, source: str) -> None:
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).write_text(source, encoding="utf-8")


@pytest.mark.parametrize(
    ("name", "source", "message"),
    [
        ("dsdbd/a.py", "def f():\n" + "    pass\n" * 60, "longer than 60 lines: f: 61 lines"),
        ("dsdb_cli/a.py", "async def f():\n" + "    pass\n" * 60, "longer than 60 lines"),
        ("client/a.py", "def f():\n    from pickle import loads", "unpickling or evaluation: pickle"),
        ("dsdbd/a.py", "eval('1')", "eval() in line 1"),
        ("dsdbd/a.py", "msgspec.json.decode(data, type=X)", "typed decoder"),
        ("dsdbd/a.py", "msgspec.msgpack.Decoder(X)", "typed decoder"),
        ("dsdbd/a.py", "import aiohttp\nrequest.protocol._waiter", "may belong to aiohttp: _waiter in line 2"),
        ("dsdbd/a.py", "from aiohttp import web\nclass A(web.B):\n  def f(self): self._close", "aiohttp: _close"),
        ("dsdbd/model/a.py", "import os.path", "pure module imports an I/O module: os"),
        ("client/a.py", "re.compile(rb'(?:a[)]|b)*+')", "must be atomic"),
        ("tests/a.py", "P = '(?>(ab){1,2}+)'", "(ab){1,2}+ in line 1"),
        ("dsdbd/a.py", "P = f'x{GROUP}++'", "must be atomic"),
        ("dsdbd/a.py", "P = GROUP + '?+'", "must be atomic"),
        ("dsdbd/a.py", "P = '(?:' + BODY + ')*+'", "must be atomic"),
        ("dsdbd/a.py", "P = 'x{0}++'.format(GROUP)", "must be atomic"),
        ("dsdbd/a.py", "error.message.endswith(NO_VOTE)", "outcome must have a type"),
        ("dsdb_cli/a.py", "'full' in str(error).lower()", "outcome must have a type"),
        ("dsdb_tools/a.py", "re.search('not found', one.reason)", "outcome must have a type"),
        ("client/a.py", "response == b''", "outcome must have a type"),
        ("tests/test_a.py", "def test_x():\n    f()", "no assertion"),
        ("docs/a.md", "TO" + "DO: later", "unfinished work"),
    ],
    ids=lambda value: value[:24],
)
def test_violation_fails_the_step(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], name: str, source: str, message: str
) -> None:
    write(tmp_path, name, source)
    assert main([str(tmp_path)]) == 1
    (line,) = capsys.readouterr().out.splitlines()
    assert line.startswith(f"{name}:")
    assert message in line


def test_permitted_code_passes(tmp_path: Path) -> None:
    write(tmp_path, "dsdbd/a.py", "def f():\n" + "    pass\n" * 59)
    write(tmp_path, "dsdbd/b.py", "import os\nconnection.exec('x')\nmsgspec.json.decode(data)\ndecode_json(data, X)")
    write(tmp_path, "dsdbd/c.py", r"P = rf'(?>a|(b){C})*+[)*+]++\)?+\d{{1,2}}+'")
    write(tmp_path, "dsdbd/d.py", "'type' in message or error.message != logged or error.code == 'not_found'")
    write(tmp_path, "dsdbd/cluster/rpc/outcomes.py", "message.endswith(NO_VOTE)")
    write(tmp_path, "dsdbd/decoding.py", "msgspec.msgpack.Decoder(X)")
    write(tmp_path, "dsdbd/model/a.py", "from dsdbd.model import time")
    write(tmp_path, "tests/test_a.py", "def test_x():\n    with pytest.raises(ValueError):\n        f()")
    write(tmp_path, "packaging/a.sh", "mktemp x.X" + "X" * 5)
    assert main([str(tmp_path)]) == 0

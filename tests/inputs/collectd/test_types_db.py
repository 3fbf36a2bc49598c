from __future__ import annotations

from pathlib import Path

import pytest

from dsdbd.errors import ConfigError
from dsdbd.inputs.collectd.types_db import parse_types, read_types


def test_types() -> None:
    table = b"""# comment
load\t\tshortterm:GAUGE:0:5000, midterm:GAUGE:0:5000,longterm:GAUGE:0:5000

if_octets  rx:DERIVE:0:U tx:derive:0:U  # two values
"""
    assert parse_types(table) == {"load": ("shortterm", "midterm", "longterm"), "if_octets": ("rx", "tx")}


@pytest.mark.parametrize("line", ["load", "load value", "load value:GAUGE", "load value:FLOAT:0:U", "[section]"])
def test_invalid_type_definitions_are_rejected(line: str) -> None:
    with pytest.raises(ValueError, match="line 2 is not a type definition"):
        parse_types(f"a value:GAUGE:0:U\n{line}\n".encode())


def test_folder(tmp_path: Path) -> None:
    (tmp_path / "sub").mkdir()
    (tmp_path / "a.db").write_text("mine x:GAUGE:0:U\nyours y:GAUGE:0:U\n")
    (tmp_path / "sub" / "b.db").write_text("mine z:GAUGE:0:U\n")
    (tmp_path / "postgresql.conf").write_text("<Query>\n")
    (tmp_path / "java.jar").write_bytes(b"PK\xff")
    assert read_types(tmp_path) == {"mine": ("z",), "yours": ("y",)}


def test_unreadable_types_file_is_reported(tmp_path: Path) -> None:
    (tmp_path / "bad").write_text("<Query>\n")
    (tmp_path / "empty").mkdir()
    for path, reason in (
        (None, "typesdb in .* is empty"),
        (tmp_path / "none", "cannot read .*/none: No such file or directory; copy types.db"),
        (tmp_path / "bad", "/bad is not a valid collectd types file: line 1 is not a type definition"),
        (tmp_path / "empty", "/empty does not contain a valid collectd types file"),
    ):
        with pytest.raises(ConfigError, match=reason):
            read_types(path)

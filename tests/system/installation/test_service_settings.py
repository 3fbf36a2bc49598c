from __future__ import annotations

import codecs
import subprocess
from pathlib import Path

import pytest

from dsdbd.system.installation.service_settings import FILE_VARIABLE, lost_settings

JOIN = "-join dsdb1:8091"


def lost(path: Path, content: str | bytes, **environ: str) -> list[str]:
    path.write_bytes(content if isinstance(content, bytes) else content.encode())
    return [line.replace(str(path), "FILE") for line in lost_settings(environ | {FILE_VARIABLE: str(path)})]


@pytest.mark.parametrize(
    "content",
    [
        f'INFLUXD_OPTS="{JOIN}"\n',
        f"export INFLUXD_OPTS='{JOIN}'  # the first node\n",
        f"INFLUXD_OPTS={JOIN}\n",
        f'# INFLUXD_OPTS="-join other"\nINFLUXD_OPTS="{JOIN}"\r\nNICE=-5\nSTDERR=/x\n',
        f'INFLUXD_OPTS="{JOIN}"\nDSDB_OPTS="$MORE"\nif [ -e /x ]; then\n  DSDB_OPTS="`cat /x`"\nfi\n',
    ],
)
def test_correctly_passed_options_are_not_reported(tmp_path: Path, content: str) -> None:
    assert lost(tmp_path / "dsdb", content, INFLUXD_OPTS=JOIN) == []


@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        (f"INFLUXD_OPTS={JOIN}", "INFLUXD_OPTS was not parsed as intended; use "),
        (f'INFLUXD_OPTS = "{JOIN}"', "INFLUXD_OPTS was not parsed as intended; use "),
        (f"INFLUXD_OPTS=“{JOIN}”", "INFLUXD_OPTS was not parsed as intended; use "),
        (f"\ufeffINFLUXD_OPTS=“{JOIN}”", "INFLUXD_OPTS was not parsed as intended; use "),
        (f"–{JOIN.removeprefix('-')}", "the option is not assigned to a variable; use "),
        (f'INFLUXDB_OPTS="{JOIN}"', "INFLUXDB_OPTS is ignored; use "),
        (f"influxd_opts='{JOIN}'", "influxd_opts is ignored; use "),
    ],
)
def test_ignored_join_option_is_reported(tmp_path: Path, line: str, sentence: str) -> None:
    assert lost(tmp_path / "dsdb", f"# settings\n{line}\n") == [f'FILE:2: {sentence}INFLUXD_OPTS="{JOIN}"']


def test_overridden_line_is_reported(tmp_path: Path) -> None:
    text = f'INFLUXD_OPTS="{JOIN}"\nINFLUXD_OPTS="-hostname a"\n'
    assert lost(tmp_path / "dsdb", text, INFLUXD_OPTS="-hostname a") == [
        "FILE:1: INFLUXD_OPTS is overridden on line 2; put all options on one line"
    ]


def test_ignored_setting_is_reported_without_value(tmp_path: Path) -> None:
    (sentence,) = lost(tmp_path / "dsdb", "DSDB_HTTP_SHARED_SECRET = 4711\n")
    assert sentence.startswith("FILE:1: DSDB_HTTP_SHARED_SECRET was not parsed as intended; use ")
    assert "4711" not in sentence


def test_non_utf8_file_is_reported_but_missing_file_is_not(tmp_path: Path) -> None:
    assert "FILE:1: not UTF-8 text" in lost(tmp_path / "dsdb", b"DSDB_META_DIR=/\xfc\n")[0]
    saved = codecs.BOM_UTF16_LE + f'INFLUXD_OPTS="{JOIN}"\r\n'.encode("utf-16-le")
    assert len(lost(tmp_path / "dsdb", saved)) == 1
    assert list(lost_settings({FILE_VARIABLE: str(tmp_path / "none")})) == []
    assert list(lost_settings({})) == []


def test_packaged_file_and_its_examples_produce_no_warnings(tmp_path: Path) -> None:
    packaged = Path(__file__).parents[3] / "packaging" / "default" / "dsdb"
    assert lost(tmp_path / "dsdb", packaged.read_bytes()) == []
    # Every example in the file is valid shell syntax.
    examples = "\n".join(line[1:] for line in packaged.read_text().splitlines() if line[:1] == "#" and line[1:2] != " ")
    printed = subprocess.run(["sh", "-ac", f"{examples}\nenv"], capture_output=True, text=True, check=True).stdout
    environ = dict(line.split("=", 1) for line in printed.splitlines() if "=" in line)
    assert environ["INFLUXD_OPTS"].startswith("-cluster ")
    assert lost(tmp_path / "dsdb", examples, **environ) == []

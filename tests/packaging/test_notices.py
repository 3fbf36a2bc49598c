"""Tests of packaging/notices.py."""

from __future__ import annotations

import runpy
from pathlib import Path

import pytest

notices = runpy.run_path(str(Path(__file__).resolve().parents[2] / "packaging" / "notices.py"))["notices"]


def install(directory: Path, name: str, files: dict[str, str]) -> None:
    info = f"{name}-1.dist-info"
    metadata = {f"{info}/METADATA": f"Name: {name}\nVersion: 1\n", f"{info}/RECORD": "\n".join(files)}
    for path, text in (files | metadata).items():
        (directory / path).parent.mkdir(parents=True, exist_ok=True)
        (directory / path).write_text(text)


def test_every_distinct_notice_is_included_once(tmp_path: Path) -> None:
    files = {"a-1.dist-info/licenses/terms": "<own>", "a/LICENSE": "<own>", "a/b/COPYING.txt": "<embedded>"}
    install(tmp_path, "a", files | {"a/licenses.py": "<code>"})
    install(tmp_path, "dsdb", {})
    text = notices(str(tmp_path))
    assert [text.count(part) for part in ("\na 1\n", "<own>", "<embedded>", "<code>")] == [1, 1, 1, 0]


def test_library_without_a_licence_is_rejected(tmp_path: Path) -> None:
    install(tmp_path, "a", {"a.py": ""})
    with pytest.raises(SystemExit, match="cannot bundle a 1"):
        notices(str(tmp_path))


def test_directory_without_libraries_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(SystemExit, match="found no libraries"):
        notices(str(tmp_path))

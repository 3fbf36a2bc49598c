from __future__ import annotations

import codecs
from pathlib import Path

import pytest

from dsdbd.cluster.rpc.secret import FILE_NAME, read_secret, secret_encoding_warning

LETTERS = "0123456789abcdef" * 4


def save(directory: Path, content: bytes) -> Path:
    path = directory / FILE_NAME
    path.write_bytes(content)
    path.chmod(0o600)
    return path


@pytest.mark.parametrize("end", ["", "\n", "\r\n", " \n\n", "\t"])
def test_whitespace_around_secret_is_ignored(tmp_path: Path, end: str) -> None:
    path = save(tmp_path, f"{end}{LETTERS}{end}".encode())
    assert read_secret(path) == LETTERS.encode()
    assert secret_encoding_warning(None, tmp_path) == secret_encoding_warning(path, tmp_path / "other") == ""


@pytest.mark.parametrize(
    ("content", "words"),
    [
        (codecs.BOM_UTF8 + LETTERS.encode(), "has a byte-order mark or is UTF-16"),
        (LETTERS.encode("utf-16"), "has a byte-order mark or is UTF-16"),
        (LETTERS.encode("utf-16-le"), "has a byte-order mark or is UTF-16"),
        (f"{LETTERS}\u00a0\n".encode(), "an invisible character, U+00A0 NO-BREAK SPACE,"),
        (f"{LETTERS[:9]}\u200b{LETTERS}".encode(), "an invisible character, U+200B ZERO WIDTH SPACE,"),
    ],
)
def test_warns_about_encoding_and_invisible_characters(tmp_path: Path, content: bytes, words: str) -> None:
    path = save(tmp_path, content)
    # Nodes with byte-identical files still accept each other.
    assert read_secret(path) == content.strip()
    assert words in secret_encoding_warning(None, tmp_path) and str(path) in secret_encoding_warning(None, tmp_path)


def test_no_warning_for_binary_or_missing_secret(tmp_path: Path) -> None:
    assert secret_encoding_warning(None, tmp_path) == ""
    save(tmp_path, bytes(range(255, 100, -1)))
    assert secret_encoding_warning(None, tmp_path) == ""

"""Text files in various encodings, with and without compression."""

from __future__ import annotations

import gzip
from pathlib import Path

import pytest

from dsdb_cli.importing import text_input
from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.text_input import text_chunks

TEXT = "m,raum=Küche t=1 1\r\nm v=2 2\n"


def read(path: Path, skip: int = 0) -> bytes:
    return b"".join(chunk for chunk, _ in text_chunks(path, skip))


@pytest.mark.parametrize("packed", [False, True])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("piece_bytes", [4, 5, 7, 1 << 20])
def test_every_encoding_yields_same_text(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, encoding: str, packed: bool, piece_bytes: int
) -> None:
    monkeypatch.setattr(text_input, "_CHUNK_BYTES", piece_bytes)
    path = tmp_path / "text"
    saved = TEXT.encode(encoding)
    path.write_bytes(gzip.compress(saved) if packed else saved)
    assert read(path) == TEXT.encode()
    assert read(path, skip=9) == TEXT.encode()[9:]


@pytest.mark.parametrize("piece_bytes", [4, 5, 6, 7, 8, 9])
def test_concatenated_files_with_byte_order_marks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, piece_bytes: int
) -> None:
    monkeypatch.setattr(text_input, "_CHUNK_BYTES", piece_bytes)
    path = tmp_path / "text"
    path.write_bytes("a 1\n".encode("utf-8-sig") + "\ufeffb 2\n\ufeffc ﹅\n".encode() + b"\n\xef")
    assert read(path) == "a 1\nb 2\nc ﹅\n\n".encode() + b"\xef"


def test_corrupt_files_are_reported(tmp_path: Path) -> None:
    path = tmp_path / "text"
    path.write_bytes(gzip.compress(TEXT.encode() * 100)[:-20])
    with pytest.raises(SourceError, match=r"text is a corrupt gzip file: .*Copy the file again"):
        read(path)
    path.write_bytes("m v=1\nm v=2".encode("utf-16") + b"\n")
    with pytest.raises(SourceError, match=r"text:2: the text starts as UTF-16 but is invalid or truncated"):
        read(path)

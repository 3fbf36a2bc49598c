"""Notices text that cannot be in the default encoding, and shows it in other encodings."""

from __future__ import annotations

import re
from contextlib import suppress

from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.csv.reader import WINDOWS, CsvText
from dsdb_cli.importing.text_input import first_bytes, text_chunks

_ENCODINGS = ("cp1251", "gb18030", "cp932", "cp949", "big5", "cp1250", "cp1253", "cp1256", "cp874")
_RUN = re.compile(rb"[\x80-\xff]{3,}")
"""Western text has few accented letters in a row, whereas other scripts consist of such bytes."""
_EXAMINED_LINES = 1_000


def reject_other_script(text: CsvText, first_line: int) -> None:
    """Raise SourceError if the lines from ``first_line`` on would be garbled, because the encoding is a wrong guess."""
    if not text.is_encoding_guessed:
        return
    head = b"\n".join(first_bytes(text_chunks(text.path), 1).splitlines()[first_line - 1 :][:_EXAMINED_LINES])
    if 3 * sum(map(len, _RUN.findall(head))) <= sum(byte > 0x7F for byte in head):
        return
    word = next(word for word in re.findall(rb"[\x40-\xff]+", head) if _RUN.search(word))
    choices = []
    for encoding in _ENCODINGS:
        with suppress(UnicodeDecodeError):
            choices.append(f'-encoding {encoding} for "{word.decode(encoding)[:12]}"')
    line = first_line + head.partition(word)[0].count(b"\n")
    raise SourceError(
        f'{text.prefix}{line}: the text is not UTF-8, and reads "{word[:12].decode(WINDOWS, "replace")}" with '
        f"-encoding {WINDOWS}. Select the encoding that makes it legible: {', '.join(choices)}."
    )

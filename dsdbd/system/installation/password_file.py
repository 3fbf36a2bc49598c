"""Reads a file that contains a password, so that the daemon and the CLI obtain the same password from it."""

from __future__ import annotations

from pathlib import Path

from dsdbd.text.typed_text import decode_text, to_utf8

_MAX_BYTES = 4096


class NotAPassword(ValueError):
    """The file is empty, or it contains more than a password."""

    def __init__(self, *, is_empty: bool) -> None:
        super().__init__("the file is empty" if is_empty else "the file contains more than a password")
        self.is_empty = is_empty


def read_password_file(path: str | Path, *, is_new: bool) -> str:
    """Return a file's text without byte-order marks and trailing line breaks.

    A password that is about to be stored (``is_new``) must be one line of valid text that is not blank. A password for
    logging in need not be, because it may have been set in another way. Raises OSError, TextError or NotAPassword.
    """
    with open(path, "rb") as file:
        content = file.read(_MAX_BYTES + 1)
    text = decode_text(content) if is_new else to_utf8(content).decode(errors="surrogateescape")
    password = text.rstrip("\r\n")
    if not password or (is_new and password.isspace()):
        raise NotAPassword(is_empty=True)
    if len(content) > _MAX_BYTES or (is_new and "\n" in password):
        raise NotAPassword(is_empty=False)
    return password

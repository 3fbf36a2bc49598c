"""Tells the corruption of a segment file from other read errors."""

from __future__ import annotations

import zlib
from pathlib import Path
from typing import NoReturn

import msgspec
import pyarrow as pa

from dsdbd.errors import CorruptData
from dsdbd.storage.bad_sectors import is_unreadable

_DECODER_ERRORS = CorruptData, pa.ArrowException, msgspec.MsgspecError, zlib.error
READ_ERRORS = *_DECODER_ERRORS, OSError, LookupError, ValueError, TypeError, AttributeError


class CorruptFile(CorruptData):
    """A CorruptData error that identifies the file, so that its shard can quarantine it."""

    def __init__(self, message: str, path: Path) -> None:
        super().__init__(message)
        self.path = path


def raise_read_error(error: Exception, kind: str, path: Path) -> NoReturn:
    """Raise CorruptFile for a decoding error or an unreadable disk sector, and any other OSError unchanged."""
    is_system_error = isinstance(error, OSError) and error.errno is not None and not is_unreadable(error)
    if is_system_error or isinstance(error, CorruptFile):
        raise error
    raise CorruptFile(f"{kind} {path} cannot be read: {error}", path) from error

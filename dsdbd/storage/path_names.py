"""Escapes database, retention policy and measurement names for use as directory names.

ASCII letters, digits, ``_``, ``-`` and any non-leading ``.`` are kept, and every other UTF-8 byte becomes ``%XX``.
Slashes, ``..``, empty names and control characters therefore never reach the file system, and distinct names remain
distinct. A result longer than ``MAX_NAME_BYTES`` is truncated and ends with ``%~`` and a hash; the files in the
directory record the full name.

Escaped names are ASCII, so a file system can confuse them only by ignoring their case or a final dot. Where it would, a
measurement's directory gets a suffix (``measurement_directory``).
"""

from __future__ import annotations

import hashlib
import os
import string
from pathlib import Path

MAX_NAME_BYTES = 180
"""Maximum length of an escaped name. File systems allow 255 bytes; the remainder is reserved for suffixes."""

_PLAIN = frozenset((string.ascii_letters + string.digits + "_-").encode())
_DIGEST_BYTES = 16
_SUFFIX_MARK = "+"
"""Starts the suffix of a directory name. Escaped names never contain this character."""
_SHARD_FILES = frozenset({"shard.json", "tombstones.json", "log-mark.json"})


def escape_name(name: str) -> str:
    """Return a safe directory name for ``name``. Distinct names produce distinct results."""
    characters = [
        chr(byte) if byte in _PLAIN or (byte == 0x2E and at > 0) else f"%{byte:02X}"
        for at, byte in enumerate(name.encode(errors="surrogatepass"))
    ]
    escaped = "".join(characters) or "%"
    # The store reserves the ".tmp" suffix and the name "corrupt", so escape the dot or the first letter.
    if escaped.endswith(".tmp"):
        escaped = escaped[:-4] + "%2Etmp"
    if escaped == "corrupt":
        escaped = "%63orrupt"
    if len(escaped) <= MAX_NAME_BYTES:
        return escaped
    digest = hashlib.blake2b(name.encode(errors="surrogatepass"), digest_size=_DIGEST_BYTES).hexdigest()
    return f"{escaped[: MAX_NAME_BYTES - 2 - 2 * _DIGEST_BYTES]}%~{digest}"


def with_suffix(escaped: str) -> str:
    """Return a form of an escaped name that differs from all other names, even if case is ignored."""
    return f"{escaped}{_SUFFIX_MARK}{hashlib.blake2b(escaped.encode()).hexdigest()[:_DIGEST_BYTES]}"


def without_suffix(directory_name: str) -> str:
    """Return the escaped name of the measurement that a directory belongs to."""
    return directory_name.partition(_SUFFIX_MARK)[0]


def folded(escaped: str) -> str:
    """Return a key that is equal for the escaped names that some file system confuses."""
    return escaped.lower().rstrip(".")


def ignores_case(shard: Path) -> bool:
    """Return whether the file system of a shard's directory ignores case. The directory must have its shard.json."""
    return os.access(shard / "SHARD.JSON", os.F_OK)


def measurement_directory(shard: Path, escaped: str) -> Path:
    """Return the directory, which need not exist, for the files of a measurement in a shard. Raises OSError.

    It has the measurement's ``escaped`` name, unless the file system would confuse that name with another entry. Before
    creating it, the caller must create the shard and exclude other threads that create directories.
    """
    plain, suffixed = shard / escaped, shard / with_suffix(escaped)
    if os.path.lexists(suffixed) or (escaped in _SHARD_FILES and not plain.is_dir()):
        return suffixed
    if not ignores_case(shard) or escaped in (names := os.listdir(shard)):  # noqa: PTH208
        return plain
    key = folded(escaped)
    is_reserved = key in _SHARD_FILES or key == "corrupt" or key.endswith(".tmp") or escaped.endswith(".")
    return suffixed if is_reserved or key in map(folded, names) else plain

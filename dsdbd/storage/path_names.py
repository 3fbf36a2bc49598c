"""Escapes database, retention policy and measurement names for use as directory names.

ASCII letters, digits, ``_``, ``-`` and any non-leading ``.`` are kept, and every other UTF-8 byte becomes ``%XX``.
Slashes, ``..``, empty names and control characters therefore never reach the file system, and distinct names remain
distinct. A result longer than ``MAX_NAME_BYTES`` is truncated and ends with ``%~`` and a hash; the files in the
directory record the full name.
"""

from __future__ import annotations

import hashlib
import string

MAX_NAME_BYTES = 180
"""Maximum length of an escaped name. File systems allow 255 bytes; the remainder is reserved for suffixes."""

_PLAIN = frozenset((string.ascii_letters + string.digits + "_-").encode())
_DIGEST_BYTES = 16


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

"""Hashes passwords with scrypt and a random salt. Each hash string includes its cost parameters.

A password that was imported from InfluxDB has a bcrypt hash until its first use.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import re
import secrets

from dsdbd.errors import RequestError
from dsdbd.limits import MAX_BCRYPT_COST

_N, _R, _P = 1 << 14, 8, 1
_SALT_BYTES = 18
_LEGACY_SALT_BYTES = 16
"""The salt length used by version 0.1.0, which accepted empty passwords."""
_BCRYPT = re.compile(r"\$2[aby]\$(\d\d)\$[./A-Za-z0-9]{21}[.Oeu][./A-Za-z0-9]{31}", re.ASCII)
_BCRYPT_BYTES = 72
"""bcrypt ignores the rest of a longer password."""


def hash_password(password: str, *, replaces: str = "") -> str:
    """Return a password hash in the form ``scrypt$n$r$p$salt$key``, with the salt and key in base64.

    Hashing deliberately takes about 50 ms, so call this function from a worker thread. The salt of a hash that
    ``replaces`` an imported one is derived from that hash, for ``is_same_password``.
    """
    salt = _next_salt(replaces) if replaces else secrets.token_bytes(_SALT_BYTES)
    return "$".join(("scrypt", str(_N), str(_R), str(_P), _base64(salt), _base64(_derive(password, salt, _N, _R, _P))))


def verify_password(password: str, stored: str) -> bool:
    """Return True if a password matches a stored hash. Returns False if the hash format is unknown."""
    if is_imported(stored):
        import bcrypt  # Few clusters need it, and only for a short time.

        return bcrypt.checkpw(password.encode(errors="surrogatepass")[:_BCRYPT_BYTES], stored.encode())
    parts = stored.split("$")
    if len(parts) != 6 or parts[0] != "scrypt":
        return False
    try:
        n, r, p = (int(part) for part in parts[1:4])
        salt, key = base64.b64decode(parts[4]), base64.b64decode(parts[5])
    except ValueError:
        return False
    return hmac.compare_digest(_derive(password, salt, n, r, p), key)


def is_imported(stored: str) -> bool:
    """Return True for a bcrypt hash."""
    return stored.startswith("$2") and _BCRYPT.fullmatch(stored) is not None


def checked_import(given: str) -> str:
    """Return the hash of a PASSWORD HASH clause. Raises RequestError unless it can be verified in reasonable time."""
    found = _BCRYPT.fullmatch(given)
    if found is None or not 4 <= int(found[1]) <= MAX_BCRYPT_COST:
        raise RequestError(
            f"a password hash must be a bcrypt hash with a cost of 4 to {MAX_BCRYPT_COST} (MAX_BCRYPT_COST), as "
            "InfluxDB stores it"
        )
    return given


def is_same_password(earlier: str, current: str) -> bool:
    """Return True if a hash is unchanged, or has only been replaced because it was imported."""
    return earlier == current or (is_imported(earlier) and f"${_base64(_next_salt(earlier))}$" in current)


def may_be_empty(stored: str) -> bool:
    """Return True if a hash may be for an empty password, because version 0.1.0 created it and allowed those."""
    parts = stored.split("$")
    return len(parts) == 6 and len(parts[4]) == len(_base64(bytes(_LEGACY_SALT_BYTES)))


def _next_salt(imported: str) -> bytes:
    return hashlib.sha256(imported.encode()).digest()[:_SALT_BYTES]


def _derive(password: str, salt: bytes, n: int, r: int, p: int) -> bytes:
    return hashlib.scrypt(
        password.encode(errors="surrogatepass"), salt=salt, n=n, r=r, p=p, maxmem=128 * n * r + (1 << 20)
    )


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()

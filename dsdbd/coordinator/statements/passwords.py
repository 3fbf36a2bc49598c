"""Hashes passwords with scrypt and a random salt. Each hash string includes its cost parameters."""

from __future__ import annotations

import base64
import hashlib
import hmac
import secrets

_N, _R, _P = 1 << 14, 8, 1
_SALT_BYTES = 18
_LEGACY_SALT_BYTES = 16
"""The salt length used by version 0.1.0, which accepted empty passwords."""


def hash_password(password: str) -> str:
    """Return a password hash in the form ``scrypt$n$r$p$salt$key``, with the salt and key in base64.

    Hashing deliberately takes about 50 ms, so call this function from a worker thread.
    """
    salt = secrets.token_bytes(_SALT_BYTES)
    return "$".join(("scrypt", str(_N), str(_R), str(_P), _base64(salt), _base64(_derive(password, salt, _N, _R, _P))))


def verify_password(password: str, stored: str) -> bool:
    """Return True if a password matches a stored hash. Returns False if the hash format is unknown."""
    parts = stored.split("$")
    if len(parts) != 6 or parts[0] != "scrypt":
        return False
    try:
        n, r, p = (int(part) for part in parts[1:4])
        salt, key = base64.b64decode(parts[4]), base64.b64decode(parts[5])
    except ValueError:
        return False
    return hmac.compare_digest(_derive(password, salt, n, r, p), key)


def may_be_empty(stored: str) -> bool:
    """Return True if a hash may be for an empty password, because version 0.1.0 created it and allowed those."""
    parts = stored.split("$")
    return len(parts) == 6 and len(parts[4]) == len(_base64(bytes(_LEGACY_SALT_BYTES)))


def _derive(password: str, salt: bytes, n: int, r: int, p: int) -> bytes:
    return hashlib.scrypt(
        password.encode(errors="surrogatepass"), salt=salt, n=n, r=r, p=p, maxmem=128 * n * r + (1 << 20)
    )


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()

"""Verifies bearer tokens: JSON Web Tokens signed with ``[http] shared-secret``, as in InfluxDB 1.x.

This module performs no I/O.
"""

from __future__ import annotations

import warnings
from typing import Any

import msgspec
from jwt import InvalidTokenError, PyJWS
from jwt.utils import base64url_decode
from jwt.warnings import InsecureKeyLengthWarning

from dsdbd.auth.credentials import LOGIN_HINT
from dsdbd.errors import Unauthenticated

_HMAC = ("HS256", "HS384", "HS512")
_REJECTED_ALGORITHMS = frozenset(
    ("none", "RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512")
)
"""Known signing algorithms that are rejected, because letting the sender choose one would allow forged tokens."""
_MAX_TOKEN_CHARS = 8_192
"""The maximum length of a token. HTTP servers do not accept longer header lines either."""
_jws = PyJWS(algorithms=_HMAC)
# The operator chooses the length of the secret, and dsdb status warns if it is too short.
warnings.filterwarnings("ignore", category=InsecureKeyLengthWarning)


def user_of_token(token: str, secret: str, now_s: float) -> str:
    """Validate a JSON Web Token at time ``now_s`` (Unix seconds), and return its user name.

    The token must be signed with HMAC-SHA-2 using ``secret``. ``exp`` is required and must not have passed, and ``iat``
    and ``nbf`` must not be in the future. Raises Unauthenticated with InfluxDB 1.x's error messages.
    """
    segments = token.split(".")
    if len(segments) != 3 or len(token) > _MAX_TOKEN_CHARS:
        # A token without a dot is probably an API token that another InfluxDB version issued.
        hint = "" if "." in token else f": {LOGIN_HINT}, or a JSON Web Token"
        raise Unauthenticated(f"token contains an invalid number of segments{hint}")
    header, claims = (_object(segment) for segment in segments[:2])
    method = header.get("alg")
    if not isinstance(method, str):
        raise Unauthenticated("signing method (alg) is unspecified.")
    if method in _REJECTED_ALGORITHMS:
        raise Unauthenticated(f"unexpected signing method: {method}")
    if method not in _HMAC:
        raise Unauthenticated("signing method (alg) is unavailable.")
    try:
        _jws.decode_complete(token, secret, algorithms=_HMAC)
    except InvalidTokenError as error:
        raise Unauthenticated("signature is invalid") from error
    return _claimed_user(claims, now_s)


def _claimed_user(claims: dict[str, Any], now_s: float) -> str:
    expires, issued, begins = (_number(claims.get(key)) for key in ("exp", "iat", "nbf"))
    # If several checks fail, report the same error as InfluxDB 1.x's JWT library, which keeps the last one.
    if begins and now_s < begins:
        raise Unauthenticated("Token is not valid yet")
    if issued and now_s < issued:
        raise Unauthenticated("Token used before issued")
    if expires and now_s > expires:
        raise Unauthenticated("Token is expired")
    if not expires:
        raise Unauthenticated("token expiration required")
    user = claims.get("username")
    if not isinstance(user, str):
        raise Unauthenticated("username in token must be a string")
    if not user:
        raise Unauthenticated("token must contain a username")
    return user


def _number(value: object) -> float:
    """Return a timestamp claim as a float, or 0 if the claim is missing or not numeric."""
    return float(value) if isinstance(value, int | float) and not isinstance(value, bool) else 0.0


def _object(segment: str) -> dict[str, Any]:
    """Decode a token segment as a JSON object, treating null as an empty object."""
    try:
        found: object = msgspec.json.decode(base64url_decode(segment))
    except (ValueError, msgspec.MsgspecError) as error:
        raise Unauthenticated(f"the token is not base64-encoded JSON: {error}") from error
    if found is None:
        return {}
    if not isinstance(found, dict):
        raise Unauthenticated("the token does not consist of base64-encoded JSON objects")
    return found

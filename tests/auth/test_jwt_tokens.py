"""Bearer tokens are valid only with a correct signature, and until they expire."""

from __future__ import annotations

import time

import jwt
import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.auth.jwt_tokens import user_of_token
from dsdbd.errors import Unauthenticated

SECRET = "a secret that is long enough for every hash that there is: " + "x" * 32


@given(st.text(max_size=60) | st.text("ab.=-_", max_size=60))
def test_malformed_token_is_rejected(text: str) -> None:
    with pytest.raises(Unauthenticated):
        user_of_token(text, SECRET, 1e9)


@pytest.mark.parametrize("method", ["HS256", "HS384", "HS512"])
def test_token_is_valid_until_expiry(method: str) -> None:
    token = jwt.encode({"username": "ann", "exp": 1_000, "nbf": 500, "iat": 400}, SECRET, algorithm=method)
    assert user_of_token(token, SECRET, 999.5) == user_of_token(token, SECRET, 500) == "ann"
    for now_s, reason in ((1_001, "Token is expired"), (450, "Token is not valid yet")):
        with pytest.raises(Unauthenticated, match=reason):
            user_of_token(token, SECRET, now_s)
    with pytest.raises(Unauthenticated, match="signature is invalid"):
        user_of_token(token, SECRET + "x", 600)
    head, _, signature = token.rpartition(".")
    for changed in (head + "x." + signature, f"{head}.{signature[:-2]}", f"x{token}"):
        with pytest.raises(Unauthenticated):
            user_of_token(changed, SECRET, 600)


def test_expiry_is_in_seconds() -> None:
    token = jwt.encode({"username": "ann", "exp": int(time.time()) + 60}, SECRET)
    assert user_of_token(token, SECRET, time.time()) == "ann"

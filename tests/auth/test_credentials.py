"""Request credentials: a user name and password, or a token."""

from __future__ import annotations

import base64

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.auth.credentials import ApiToken, BearerToken, UserPassword, credentials_of
from dsdbd.errors import Unauthenticated

NAME = st.text(st.characters(codec="utf-8"), min_size=1, max_size=20).filter(lambda name: ":" not in name)
PASSWORD = st.text(st.characters(codec="utf-8"), max_size=20)


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


@given(NAME, PASSWORD)
def test_basic_credentials_may_have_any_characters(name: str, password: str) -> None:
    assert credentials_of({}, f"Basic {encoded(f'{name}:{password}')}") == UserPassword(name, password)
    assert credentials_of({"u": "x", "p": ""}, f"bAsIc {encoded(f'{name}:{password}')}") == UserPassword(name, password)
    assert credentials_of({"u": "x", "p": "y"}, f"Basic {encoded(f'{name}:{password}')}") == UserPassword("x", "y")


@given(st.text(max_size=40))
def test_any_header_yields_credentials_or_error(header: str) -> None:
    try:
        given_ = credentials_of({}, header)
    except Unauthenticated as error:
        assert error.message.startswith(("unable to parse authentication credentials", "username required"))
    else:
        assert isinstance(given_, UserPassword | BearerToken)


def test_v2_v3_and_bearer_tokens() -> None:
    for scheme in ("Token", "Bearer", "token", "BEARER"):
        assert credentials_of({}, f"{scheme} ann:a:b c") == UserPassword("ann", "a:b c")
    assert credentials_of({}, "Bearer a.b.c") == credentials_of({}, "bearer a.b.c") == BearerToken("a.b.c")
    for header in ("Token ann", "Token a.b.c", "Bearer", "Bearer ", "Bearer a b"):
        token = credentials_of({}, header)
        assert isinstance(token, ApiToken) and token.text == header.partition(" ")[2]
        assert token.problem.startswith("unable to parse authentication credentials: send a user's name")
    for header in ("", "Digest ann:a", f"Basic {encoded('ann')}"):
        with pytest.raises(Unauthenticated, match=r"unable to parse authentication credentials$"):
            credentials_of({}, header)


def test_repr_hides_secrets() -> None:
    assert "hidden" not in repr(
        [UserPassword("ann", "hidden", "hidden"), BearerToken("hidden"), ApiToken("hidden", "")]
    )

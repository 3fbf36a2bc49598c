"""Reads the parameters of a request from its URL and its form."""

from __future__ import annotations

from typing import TYPE_CHECKING

from aiohttp import web

from dsdbd.errors import RequestError
from dsdbd.http.server.request_params import check_encoding, normalize_params
from dsdbd.text.typed_text import TextError, decode_text

if TYPE_CHECKING:
    from collections.abc import Mapping

FORMS = ("application/x-www-form-urlencoded", "multipart/form-data")
"""The content types of HTML forms."""


async def parameters_of(request: web.Request) -> dict[str, str]:
    """Return the URL and form parameters combined. Form values take precedence, as in Go's ``FormValue``."""
    params: Mapping[str, str] = request.query
    if request.method == "POST" and request.content_type in FORMS:
        params = {**params, **await _posted(request)}
    if "\ufffd" in "".join(params.values()):
        check_encoding(request.rel_url.raw_query_string.encode() + await request.read())
    return normalize_params(params)


async def _posted(request: web.Request) -> dict[str, str]:
    try:
        posted = await request.post()
    except ValueError as error:
        raise RequestError(f"cannot parse the form data: {error}") from error
    params = {}
    for key, value in posted.items():
        if isinstance(value, str):
            params[key] = value
        else:
            params[key] = text_of(value.file.read() if isinstance(value, web.FileField) else bytes(value))
    return params


def text_of(content: bytes) -> str:
    """Decode a request body as text. Raises RequestError if the encoding is invalid."""
    try:
        return decode_text(content)
    except TextError as error:
        raise RequestError(f"cannot parse the form data: {error}") from error

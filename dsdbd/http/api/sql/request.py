"""What a request to ``/sql`` asks for, from its URL, its body and its Accept header."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd.decoding import json_decoder
from dsdbd.errors import RequestError
from dsdbd.http.server.request_body import read_body
from dsdbd.http.server.request_form import FORMS, parameters_of, text_of
from dsdbd.http.server.request_params import epoch_problem
from dsdbd.http.server.responses import ARROW, CSV, JSON
from dsdbd.model.timestamps import PRECISION_NS

if TYPE_CHECKING:
    from collections.abc import Mapping

    from aiohttp import web

CONTENT_TYPES = {
    "json": JSON,
    "jsonl": "application/x-ndjson",
    "csv": CSV,
    "arrow": ARROW,
    "parquet": "application/vnd.apache.parquet",
}
"""The formats of an answer."""
_ACCEPTED = {content_type: name for name, content_type in CONTENT_TYPES.items()} | {
    "application/csv": "csv",
    "application/jsonl": "jsonl",
}


class SqlRequest(msgspec.Struct, frozen=True):
    """``parameters``: the values of ``$1``, ``$2`` … or of ``$name``. ``unit_ns``: of times as numbers; 0 for text.

    ``shards``: the only ones to read; none for all. ``login``: the parameters that may name the user.
    """

    text: str
    database: str
    parameters: list[Any] | dict[str, Any]
    time_zone: str
    format: str
    unit_ns: int
    shards: frozenset[int]
    login: Mapping[str, str]


class _Body(msgspec.Struct, forbid_unknown_fields=True):
    """A request as JSON."""

    q: str = ""
    db: str = ""
    params: list[Any] | dict[str, Any] | None = None
    tz: str = ""
    format: str = ""
    epoch: str = ""
    shards: str = ""


_body_decoder = json_decoder(_Body)
_params_decoder = json_decoder(list[Any] | dict[str, Any] | None)


async def read_request(request: web.Request, limit_bytes: int) -> SqlRequest:
    """Raises RequestError for what cannot be read."""
    posted = request.clone(client_max_size=limit_bytes)
    form = await parameters_of(posted)
    text, parameters = form.get("q", ""), _parameters(form.get("params", ""))
    if request.method == "POST" and not text:
        is_form = request.content_type in FORMS
        content = await (posted.read() if is_form else read_body(request, limit_bytes))
        if request.content_type == JSON:
            body = _json(content)
            given = msgspec.structs.asdict(body)
            form = {**form, **{name: value for name, value in given.items() if value and name not in ("q", "params")}}
            text = body.q
            parameters = parameters if body.params is None else body.params
        elif not is_form or b"=" not in b"".join(content.split(None, 1)[:1]):
            # curl -d sends any text as a form.
            text = text_of(content)
    if not text.strip():
        raise RequestError('missing required parameter "q": a statement in SQL')
    if problem := epoch_problem(form):
        raise RequestError(problem)
    epoch = form.get("epoch")
    return SqlRequest(
        text,
        form.get("db", ""),
        parameters,
        form.get("tz") or "UTC",
        _format(form.get("format", ""), request.headers.get("Accept", "")),
        PRECISION_NS[epoch] if epoch else 0,
        _shards(form.get("shards", "")),
        form,
    )


def _json(content: bytes) -> _Body:
    try:
        return _body_decoder.decode(content)
    except msgspec.MsgspecError as error:
        raise RequestError(f'the request cannot be read: {error}; send {{"q": "SELECT 1", "db": "…"}}') from error


def _parameters(text: str) -> list[Any] | dict[str, Any]:
    try:
        return (_params_decoder.decode(text) if text else None) or []
    except msgspec.MsgspecError as error:
        raise RequestError(
            f'params cannot be read: {error}; send a list for $1, $2 …, or an object such as {{"host": "a"}} for $host'
        ) from error


def _shards(text: str) -> frozenset[int]:
    """The numbers of shards in a list such as ``4,7``."""
    try:
        return frozenset(int(number) for number in text.split(",")) if text else frozenset()
    except ValueError:
        raise RequestError(f'shards: not a list of numbers such as 4,7: "{text}"') from None


def _format(name: str, accept: str) -> str:
    """The parameter, else what the Accept header names; JSON for any other."""
    if not name:
        return _ACCEPTED.get(accept.partition(";")[0].strip().lower(), "json")
    wanted = name.strip().lower()
    if wanted not in CONTENT_TYPES:
        raise RequestError(f'unknown format "{name}": use {", ".join(CONTENT_TYPES)}')
    return wanted

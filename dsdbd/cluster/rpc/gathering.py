"""Asks many nodes the same question, for a report that is still useful if some of them do not respond."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, TypeVar

from dsdbd.cluster.rpc.message_codec import decode_response, encode
from dsdbd.errors import DSDBError

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.cluster.rpc.client import PeerClient

_Answer = TypeVar("_Answer")


async def gather(
    peers: PeerClient, addresses: Iterable[str], path: str, request: object, kind: type[_Answer], timeout_s: float = 3.0
) -> tuple[dict[str, _Answer], list[str]]:
    """POST a message to each address. Return the responses by address, and the sorted addresses that gave none.

    A node of an older version, which does not know the path, counts as not responding.
    """
    asked, body = sorted(set(addresses)), encode(request)

    async def ask(address: str) -> _Answer | None:
        with contextlib.suppress(DSDBError):
            return decode_response(await peers.call(address, "POST", path, body, timeout_s=timeout_s), kind, address)
        return None

    responses = await asyncio.gather(*map(ask, asked))
    answers = {address: one for address, one in zip(asked, responses, strict=True) if one is not None}
    return answers, [address for address in asked if address not in answers]

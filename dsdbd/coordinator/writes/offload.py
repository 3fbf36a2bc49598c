"""Keeps the event loop free while a write with many points is prepared."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, ParamSpec, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable

_Args = ParamSpec("_Args")
_Result = TypeVar("_Result")
_INLINE_ROWS = 100


async def run_or_offload(
    rows: int, function: Callable[_Args, _Result], *args: _Args.args, **kwargs: _Args.kwargs
) -> _Result:
    """Call a function inline, or in a thread if ``rows`` is large enough to justify the thread switch."""
    if rows <= _INLINE_ROWS:
        return function(*args, **kwargs)
    return await asyncio.to_thread(function, *args, **kwargs)

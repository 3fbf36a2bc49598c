"""Encodes the difference between two states of the metadata.

A command shares all unchanged objects with the previous state, so the difference is found by identity. Applying it
shares the same objects, which keeps the caches of ``layout`` valid. Decoding follows the annotations of the structs.
"""

from __future__ import annotations

import functools
from typing import Any, get_args, get_origin

import msgspec

from dsdbd.decoding import decode_msgpack, msgpack_decoder
from dsdbd.errors import CorruptData
from dsdbd.meta.state.meta_state import MetaState

_MAX_EDITED_ITEMS = 16
"""If more items of a collection have changed, they are sent whole, which is faster than comparing their parts."""


class _Value(msgspec.Struct, array_like=True, tag=0):
    """A replacement for the whole value."""

    encoded: msgspec.Raw


class _Fields(msgspec.Struct, array_like=True, tag=1):
    """The changed fields of a struct."""

    edits: dict[str, _Edit]


class _Run(msgspec.Struct, array_like=True):
    """A slice of the old items. With ``edit``, it stands for one item that is derived from the item at ``start``."""

    start: int
    end: int
    edit: _Edit | None = None


class _Items(msgspec.Struct, array_like=True, tag=2):
    """The items of a tuple, or the values and keys of a dict."""

    values: list[_Run]
    keys: list[_Run] = []


_Edit = _Value | _Fields | _Items


def encode_delta(before: MetaState, after: MetaState) -> bytes:
    """Return the changes that turn ``before`` into ``after``."""
    return msgspec.msgpack.encode(_compare(before, after, MetaState))


def apply_delta(before: MetaState, delta: bytes) -> MetaState:
    """Apply a delta to the state for which it was encoded. Raises CorruptData, for example for an unknown field."""
    try:
        after: MetaState = _apply(before, decode_msgpack(delta, _Fields), MetaState)
    except (msgspec.MsgspecError, ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        raise CorruptData(f"a metadata change of {len(delta)} bytes cannot be applied: {error!r}") from error
    return after


@functools.cache
def _field_types(kind: Any) -> dict[str, Any]:
    """Return the type of each field of a struct type, or an empty dict for any other type."""
    is_struct = hasattr(get_origin(kind) or kind, "__struct_fields__")
    return {field.name: field.type for field in msgspec.structs.fields(kind)} if is_struct else {}


def _whole(value: object) -> _Value:
    return _Value(msgspec.Raw(msgspec.msgpack.encode(value)))


def _compare(old: Any, new: Any, kind: Any) -> _Edit:
    if fields := _field_types(kind):
        changed = (name for name in fields if getattr(old, name) is not getattr(new, name))
        return _Fields({name: _compare(getattr(old, name), getattr(new, name), fields[name]) for name in changed})
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is dict and old:
        values = _runs(tuple(old.values()), tuple(new.values()), arguments[1])
        return _Items(values, _runs(tuple(old), tuple(new), arguments[0]))
    if origin is tuple and arguments[-1] is ... and old:
        return _Items(_runs(old, new, arguments[0]))
    return _whole(new)


def _runs(old: tuple[Any, ...], new: tuple[Any, ...], kind: Any) -> list[_Run]:
    positions = dict(zip(map(id, old), range(len(old)), strict=True))
    found = list(map(positions.get, map(id, new)))
    edits_items = found.count(None) <= _MAX_EDITED_ITEMS
    runs = [run := _Run(0, 0)]
    for item, position in zip(new, found, strict=True):
        at = run.end
        if position is None:
            edit = _compare(old[at], item, kind) if edits_items and at < len(old) else _whole(item)
            runs.append(run := _Run(at, at + 1, edit))
        elif run.edit is None and at < len(old) and old[at] is item:
            run.end += 1
        else:
            runs.append(run := _Run(position, position + 1))
    return runs


def _apply(old: Any, edit: _Edit, kind: Any) -> Any:
    if isinstance(edit, _Value):
        return msgpack_decoder(kind).decode(edit.encoded)
    if isinstance(edit, _Fields):
        fields = _field_types(kind)
        changes = {name: _apply(getattr(old, name), one, fields[name]) for name, one in edit.edits.items()}
        return msgspec.structs.replace(old, **changes)
    arguments = get_args(kind)
    if isinstance(old, dict):
        values = _items(tuple(old.values()), edit.values, arguments[1])
        return dict(zip(_items(tuple(old), edit.keys, arguments[0]), values, strict=True))
    return tuple(_items(old, edit.values, arguments[0]))


def _items(old: tuple[Any, ...], runs: list[_Run], kind: Any) -> list[Any]:
    items: list[Any] = []
    for run in runs:
        if run.edit is None:
            items += old[run.start : run.end]
        else:
            items.append(_apply(old[run.start] if run.start < len(old) else None, run.edit, kind))
    return items

"""Remembers imported credentials and revoked privileges, so that a repeated import does not undo a revocation."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.limits import MAX_TOKENS

if TYPE_CHECKING:
    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import RememberImports
    from dsdbd.meta.state import MetaState

_DIGEST_BYTES = 12
_MAX_DIGESTS = 5 * MAX_TOKENS


def digest_of(*parts: str) -> bytes:
    """Return the form in which an import or a revocation is remembered."""
    return hashlib.sha256("\0".join(parts).encode()).digest()[:_DIGEST_BYTES]


def remembered(state: MetaState, *digests: bytes) -> MetaState:
    """Return the state with further digests. If there are too many, the oldest are forgotten."""
    return replace(state, import_digests=tuple(dict.fromkeys((*state.import_digests, *digests)))[-_MAX_DIGESTS:])


def remember_imports(state: MetaState, command: RememberImports, _context: Context) -> Applied:
    """Add the digests from a backup."""
    return remembered(state, *command.digests), None

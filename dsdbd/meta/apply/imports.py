"""Remembers imported credentials, so that a repeated import does not undo a revocation.

Dropping the imported data ends that protection, because the next import then starts over.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.limits import MAX_TOKENS
from dsdbd.meta.refusals import Refusal

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.meta.state import MetaState, RetentionPolicy

_DIGEST_BYTES = 12
_MAX_DIGESTS = 10 * MAX_TOKENS
"""A token needs one digest for itself, and one for each of its scopes."""


def digest_of(*parts: str) -> bytes:
    """Return the form in which an import is remembered."""
    return hashlib.sha256("\0".join(parts).encode()).digest()[:_DIGEST_BYTES]


def remembered(digests: tuple[bytes, ...], digest: bytes) -> tuple[bytes, ...]:
    """Add a digest, and forget the oldest if there are too many. Raises Refusal if it is known."""
    if digest in digests:
        raise Refusal("imported_before", "these credentials were imported before, and are left as they are now")
    return (*digests, digest)[-_MAX_DIGESTS:]


def after_drop(state: MetaState, policies: Iterable[RetentionPolicy]) -> MetaState:
    """Forget the imports that dropped retention policies may belong to. Tokens come only with buckets that have IDs."""
    has_bucket = any(policy.bucket and policy.bucket.id for policy in policies)
    return replace(state, imported_users=(), imported_tokens=() if has_bucket else state.imported_tokens)

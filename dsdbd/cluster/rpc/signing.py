"""Signs and verifies node-to-node requests with HMAC-SHA256 and the cluster secret.

The signature covers the method, path and query string, cluster ID, sender and body digest, so none of them can be
altered in transit. The digest is sent in a header, so the receiver can authenticate the sender before the body arrives.
Replays are harmless because every node-to-node request is idempotent: points are rewritten with the same values,
metadata commands carry a request ID, and joins carry the node's UUID.
"""

from __future__ import annotations

import functools
import hmac
from hashlib import sha256
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

CLUSTER_HEADER = "X-DSDB-Cluster"
SENDER_HEADER = "X-DSDB-Node"
SIGNATURE_HEADER = "X-DSDB-Signature"
DIGEST_HEADER = "X-DSDB-Body-Digest"
"""The header with the SHA-256 digest of the body. Version 0.1.0 does not send it."""


def digest_of(body: bytes) -> str:
    """Return the SHA-256 digest of ``body`` in hexadecimal."""
    return sha256(body).hexdigest()


EMPTY_DIGEST = digest_of(b"")


def sign(
    secret: bytes, *, method: str, path_qs: str, cluster_id: str, sender: str, body: bytes = b"", digest: str = ""
) -> str:
    """Return the hexadecimal signature of a request; ``path_qs`` is the raw path with its query string."""
    text = f"dsdb-node-1\n{method}\n{path_qs}\n{cluster_id}\n{sender}\n{digest or digest_of(body)}"
    inner, outer = _padded_keys(secret)
    return sha256(outer + sha256(inner + text.encode("utf-8", "replace")).digest()).hexdigest()


@functools.lru_cache(maxsize=4)
def _padded_keys(secret: bytes) -> tuple[bytes, bytes]:
    """Return the two keys of RFC 2104. ``hmac.HMAC`` is slow, and ``hmac.digest`` gives the GIL to busy threads."""
    size = sha256().block_size
    key = (secret if len(secret) <= size else sha256(secret).digest()).ljust(size, b"\0")
    return key.translate(hmac.trans_36), key.translate(hmac.trans_5C)


def signed_headers(
    secret: bytes, *, method: str, path_qs: str, cluster_id: str, sender: str, body: bytes, digest: str = ""
) -> dict[str, str]:
    """Return the headers that authenticate a request; ``digest`` is the body digest, if already known."""
    digest = digest or (digest_of(body) if body else EMPTY_DIGEST)
    signature = sign(secret, method=method, path_qs=path_qs, cluster_id=cluster_id, sender=sender, digest=digest)
    return {CLUSTER_HEADER: cluster_id, SENDER_HEADER: sender, SIGNATURE_HEADER: signature, DIGEST_HEADER: digest}


def is_signed(headers: Mapping[str, str], secrets: Sequence[bytes], *, method: str, path_qs: str, digest: str) -> bool:
    """Return True if the request is signed with one of ``secrets``, or with an empty key if there are none.

    The comparison takes constant time.
    """
    cluster_id, sender = headers.get(CLUSTER_HEADER, ""), headers.get(SENDER_HEADER, "")
    signature = headers.get(SIGNATURE_HEADER, "").encode(errors="replace")
    for secret in secrets or (b"",):
        expected = sign(secret, method=method, path_qs=path_qs, cluster_id=cluster_id, sender=sender, digest=digest)
        if hmac.compare_digest(signature, expected.encode()):
            return True
    return False

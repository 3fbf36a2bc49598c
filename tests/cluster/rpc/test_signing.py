"""Signatures of node-to-node requests."""

from __future__ import annotations

import hmac

from dsdbd.cluster.rpc import signing


def test_signature_covers_whole_request_and_matches_first_release() -> None:
    asked = {"method": "POST", "path_qs": "/join?a=1"}
    headers = signing.signed_headers(b"secret", **asked, cluster_id="c", sender="s", body=b"body")
    digest = headers[signing.DIGEST_HEADER]
    assert signing.is_signed(headers, [b"another", b"secret"], **asked, digest=digest)
    assert headers[signing.SIGNATURE_HEADER] == "5ab30af4c3582c5bbcd361b410a72bd5c4902b40a3313c120bfd201f357ea80d"
    for wrong in (
        signing.is_signed(headers, [], **asked, digest=digest),
        signing.is_signed(headers, [b"another", b"secret"], **asked, digest=signing.EMPTY_DIGEST),
        signing.is_signed(headers, [b"another", b"secret"], method="GET", path_qs="/join?a=1", digest=digest),
        signing.is_signed(headers | {signing.SENDER_HEADER: "t"}, [b"secret"], **asked, digest=digest),
        signing.is_signed({}, [b"secret"], **asked, digest=digest),
    ):
        assert not wrong


def test_signature_is_an_hmac_for_every_key_length() -> None:
    for secret in (bytes(range(length)) for length in range(130)):
        signature = signing.sign(secret, method="GET", path_qs="/", cluster_id="c", sender="s", digest="d")
        assert signature == hmac.digest(secret, b"dsdb-node-1\nGET\n/\nc\ns\nd", "sha256").hex()

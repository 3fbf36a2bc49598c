"""Signatures of node-to-node requests."""

from __future__ import annotations

import random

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


def test_fast_header_parser_matches_general_parser() -> None:
    choice = random.Random(33)
    signed = signing.signed_headers(b"k", method="POST", path_qs="/a?b=1", cluster_id="", sender="s", body=b"body")
    lines = "".join(f"{name}: {value}\r\n" for name, value in signed.items())
    usual = f"POST /a?b=1 HTTP/1.1\r\nHost: h:1\r\n{lines}Content-Length: 4\r\n\r\nbody".encode()
    assert signing._USUAL_HEAD.match(usual)
    for _ in range(3000):
        at = choice.randrange(len(usual))
        data = usual[:at] + choice.choice([b"", b" ", b"\r\n", b":", b"7", b"\xff"]) + usual[at + choice.randrange(2) :]
        found, expected = signing.read_head(data), signing._read_any_head(data)
        if found != expected:
            assert found == expected._replace(
                headers={name: expected.headers[name] for name in ("host", *signing.HEADERS)}
            )

"""Subscriptions follow a renewed ``[subscriber] ca-certs`` file."""

from __future__ import annotations

import pytest

from dsdbd.system.tls.server_certificate import ServerCertificate
from tests.helpers.certificates import make_certificate
from tests.live.daemons import wait_until
from tests.rules.services.sinks import HttpSink


@pytest.mark.slow
def test_renewed_authority_is_trusted(cluster, tmp_path):
    pem = tmp_path / "both.pem"
    make_certificate(pem)
    certificate, sink = ServerCertificate(pem, None), HttpSink()
    sink.server.socket = certificate.following_context().wrap_socket(sink.server.socket, server_side=True)
    node = cluster.add(settings={"subscriber": [f'ca-certs = "{pem}"']}).start()
    node.rows("CREATE DATABASE d")
    node.rows(f"CREATE SUBSCRIPTION s ON d.autogen DESTINATIONS ALL '{sink.url.replace('http', 'https')}'")

    def is_delivered(line):
        assert node.write(line, db="d").status == 204
        return line in sink.lines

    with sink:
        wait_until(lambda: is_delivered("m v=1 1"), "a delivery with the first certificate", 60, 0.2)
        make_certificate(pem)
        certificate.renew()
        wait_until(lambda: is_delivered("m v=2 2"), "a delivery with the renewed certificate", 60, 0.2)

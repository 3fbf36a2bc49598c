"""Certificates follow their files, however they are replaced, and unusable files change nothing."""

from __future__ import annotations

import asyncio
import os
import ssl

import pytest

from dsdbd.system.tls.link_security import LinkSecurity
from dsdbd.system.tls.node_certificates import CertificateFiles, NodeContexts, digest_of, from_digest
from dsdbd.system.tls.renewal import Certificates
from tests.helpers.certificates import make_certificate
from tests.inprocess.cluster import run_simulated
from tests.system.tls.test_node_certificates import shake_hands


def issue(directory, days=2):
    directory.mkdir(exist_ok=True)
    der = make_certificate(directory / "key", days=days)
    (directory / "crt").write_text(ssl.DER_cert_to_PEM_cert(der))
    for name in ("key", "crt"):
        os.utime(directory / name, (1, 1))
    return der


def presented(context):
    return shake_hands(server=NodeContexts(context, context), client=from_digest("any"))


@pytest.mark.slow
@pytest.mark.parametrize("damage", ["other key", "half", "empty", "missing"])
def test_renewal(tmp_path, damage):
    link = tmp_path / "current"
    link.symlink_to("first")
    crt, key = link / "crt", link / "key"

    async def scenario():
        first = issue(tmp_path / "first")
        security = LinkSecurity(files=CertificateFiles(crt, key, crt))
        certificates = Certificates(security)
        served = certificates.serve(crt, key)
        fixed = served.following_context()
        task = asyncio.create_task(certificates.run())

        async def expect(der, problems=0):
            await asyncio.sleep(7)
            between_nodes = await security.contexts()
            assert {presented(one) for one in (served.context, fixed, between_nodes.server)} == {der}
            assert between_nodes.digest == digest_of(der)
            assert len(certificates.problems()) == problems

        await expect(first)
        expiry = certificates.statistics()
        second = issue(tmp_path / "second", days=9)
        (tmp_path / "next").symlink_to("second")
        (tmp_path / "next").rename(link)
        await expect(second)
        assert certificates.statistics()[0][1]["validUntil"] > expiry[0][1]["validUntil"]

        intact = crt.read_text()
        crt.unlink()
        contents = {"other key": ssl.DER_cert_to_PEM_cert(first), "half": intact[:200], "empty": ""}
        if damage in contents:
            crt.write_text(contents[damage])
        await expect(second, problems=2)
        crt.write_text(intact)
        await expect(second)
        await expect(issue(tmp_path / "second"))
        await expect(issue(tmp_path / "second"))  # with an unchanged modification time
        task.cancel()

    run_simulated(scenario())

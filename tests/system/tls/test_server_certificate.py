"""Tests of reading a certificate's expiry time."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import pytest

from dsdbd.system.tls.server_certificate import valid_until_s
from tests.helpers.certificates import make_certificate

if TYPE_CHECKING:
    from pathlib import Path


def test_first_certificate_in_file_is_used(tmp_path: Path) -> None:
    first, authority = tmp_path / "first.pem", tmp_path / "authority.pem"
    make_certificate(first, days=30)
    make_certificate(authority, days=1)
    first.write_bytes(first.read_bytes() + authority.read_bytes())
    assert 29 * 86400 < valid_until_s(first) - time.time() <= 30 * 86400


def test_a_file_without_a_certificate(tmp_path: Path) -> None:
    (tmp_path / "empty.pem").write_text("nothing")
    with pytest.raises(ValueError, match="PEM"):
        valid_until_s(tmp_path / "empty.pem")

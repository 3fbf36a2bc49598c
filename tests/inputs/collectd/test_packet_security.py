from __future__ import annotations

import os
from pathlib import Path

import pytest

from dsdbd.errors import ConfigError
from dsdbd.inputs.collectd.packet import BadPacket
from dsdbd.inputs.collectd.packet_security import AuthFile, SecurityLevel, open_packet, parse_passwords
from tests.helpers.captures import read_capture
from tests.inputs.collectd.packets import encrypted, packet, signed

NONE, SIGN, ENCRYPT = SecurityLevel
DATA = Path(__file__).parent / "data"
PLAIN = packet()
SIGNED = signed("alice", "secret", PLAIN)
ENCRYPTED = encrypted("alice", "secret", PLAIN)


@pytest.fixture
def auth(tmp_path: Path) -> AuthFile:
    (tmp_path / "auth").write_text("# user: password\nalice: secret\nbob:hunter2 \n")
    return AuthFile(tmp_path / "auth", ENCRYPT)


@pytest.mark.parametrize(
    ("sent", "taken"),
    [(PLAIN, {NONE}), (SIGNED, {NONE, SIGN}), (ENCRYPTED, {NONE, SIGN, ENCRYPT})],
    ids=["plain", "signed", "encrypted"],
)
def test_security_level_is_minimum_accepted(auth: AuthFile, sent: bytes, taken: set[SecurityLevel]) -> None:
    for least in SecurityLevel:
        if least in taken:
            assert open_packet(sent, auth, least) == PLAIN
        else:
            with pytest.raises(BadPacket, match=f"security-level is {least.name.lower()}"):
                open_packet(sent, auth, least)


@pytest.mark.parametrize("name", ["signed", "encrypted"])
def test_captured_collectd_packets(auth: AuthFile, name: str) -> None:
    assert open_packet(read_capture(DATA / f"{name}.b64"), auth, SIGN).startswith(b"\0\0\0\x09web1\0")


@pytest.mark.parametrize("sent", [SIGNED, ENCRYPTED], ids=["signed", "encrypted"])
def test_every_altered_byte_is_noticed(auth: AuthFile, sent: bytes) -> None:
    for place in range(len(sent)):
        altered = sent[:place] + bytes([sent[place] ^ 1]) + sent[place + 1 :]
        for bad in (altered, sent[:place]):
            with pytest.raises(BadPacket):
                open_packet(bad, auth, SIGN)


@pytest.mark.parametrize("seal", [signed, encrypted])
def test_wrong_password_and_unknown_user_are_rejected(auth: AuthFile, seal: object) -> None:
    assert callable(seal)
    for bad in (seal("bob", "secret", PLAIN), seal("carol", "secret", PLAIN), seal("", "", PLAIN)):
        with pytest.raises(BadPacket):
            open_packet(bad, auth, NONE)


def test_signed_packet_is_treated_as_plain_without_auth_file() -> None:
    assert open_packet(SIGNED, AuthFile(None, NONE), NONE) == PLAIN


def test_changed_auth_file_is_reloaded(auth: AuthFile, tmp_path: Path) -> None:
    (tmp_path / "auth").write_text("alice: new\n")
    os.utime(tmp_path / "auth", ns=(5, 5))
    assert auth.passwords() == {b"alice": b"new"}
    (tmp_path / "auth").unlink()
    assert auth.passwords() == {b"alice": b"new"}


def test_security_level_requires_passwords(tmp_path: Path) -> None:
    for path in (tmp_path / "none", None):
        assert AuthFile(path, NONE).passwords() == {}
        with pytest.raises(ConfigError, match="security-level sign, but no password can be read from its auth-file"):
            AuthFile(path, SIGN)


def test_passwords() -> None:
    assert parse_passwords(b"a:b:c\n x : y z \r\n#c:d\nnothing\n") == {b"a": b"b:c", b"x": b"y z"}

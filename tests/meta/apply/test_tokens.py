"""Token commands are validated, never replace an existing token, and keep privileges with their objects."""

import pytest

from dsdbd.limits import MAX_NAME_BYTES, MAX_TOKEN_DESCRIPTION_CHARS
from dsdbd.meta import commands as c
from dsdbd.meta.state import Privilege, Token, lookups
from dsdbd.meta.state.meta_state import Bucket
from dsdbd.meta.state.tokens import LEVEL
from tests.meta.dialogue import Machine

HOUR_NS = 3600 * 10**9
WRITER = Token("t", "hash", {"d/p": Privilege.WRITE})


@pytest.fixture
def machine():
    made = Machine()
    for command in (
        c.CreateDataNode("a", "a", "a"),
        c.RaiseFeatureLevel(LEVEL),
        c.CreateDatabase("d"),
        c.CreateRetentionPolicy("d", "p", 0, 1),
        c.SetBucket("d", "p", Bucket("b", "b" * 16, "a" * 16)),
        c.CreateUser("token:user", "hash"),
        c.CreateToken(WRITER, WRITER.hash),
    ):
        assert made.submit(command).ok
    return made


def held(machine, database, policy):
    wanted = (Privilege.READ, Privilege.WRITE)
    return [one.name for one in wanted if lookups.has_privilege(machine.state, "token:t", database, one, policy)]


@pytest.mark.parametrize(
    ("command", "code"),
    [
        *((c.CreateToken(Token(name, "new")), "token_invalid") for name in ("", "a\nb", "x" * (MAX_NAME_BYTES + 1))),
        (c.CreateToken(Token("u", "new", description="x" * (MAX_TOKEN_DESCRIPTION_CHARS + 1))), "token_invalid"),
        (c.CreateToken(Token("user", "new")), "token_exists"),
        (c.CreateToken(Token("twin", "hash")), "token_exists"),
        (c.CreateToken(Token("t", "new", {"d": Privilege.ALL}), "new"), "token_exists"),
        (c.CreateToken(Token("t", "hash", {"d": Privilege.ALL})), "token_exists"),
        (c.CreateToken(Token("t", "hash", WRITER.privileges, is_disabled=True), "hash"), "token_exists"),
        (c.DropToken("missing"), "token_not_found"),
    ],
)
def test_a_refused_command_changes_no_token(machine, command, code):
    before = machine.state.tokens
    assert machine.submit(command).error.code == code
    assert machine.state.tokens == before


def test_the_limits_are_inclusive_and_a_command_can_be_repeated(machine, monkeypatch):
    monkeypatch.setattr("dsdbd.meta.apply.tokens.MAX_TOKENS", 2)
    largest = c.CreateToken(Token("x" * MAX_NAME_BYTES, "new", description="x" * MAX_TOKEN_DESCRIPTION_CHARS))
    assert machine.submit(largest).ok and machine.submit(largest).ok
    assert machine.submit(c.CreateToken(Token("third", "other"))).error.code == "too_many_tokens"


def test_a_token_holds_only_what_was_granted_and_nothing_while_it_is_disabled(machine):
    assert [held(machine, "d", policy) for policy in ("p", "autogen")] == [["WRITE"], []]
    assert machine.submit(c.SetTokenDisabled("t", True)).ok
    assert held(machine, "d", "p") == []


def test_privileges_follow_a_retention_policy_that_is_restored_under_another_name(machine):
    dropped = machine.submit(c.DropRetentionPolicy("d", "p", HOUR_NS)).index
    assert machine.submit(c.CreateRetentionPolicy("d", "p", 0, 1)).ok
    assert machine.submit(c.Undrop(dropped, "back")).ok
    assert [held(machine, "d", policy) for policy in ("p", "back")] == [[], ["WRITE"]]


@pytest.mark.parametrize(
    ("drop", "starts_over"),
    [
        (c.DropRetentionPolicy("d", "autogen"), False),
        (c.DropRetentionPolicy("d", "p"), True),
        (c.DropDatabase("d"), True),
    ],
)
def test_a_dropped_token_is_imported_again_only_after_an_imported_bucket_was_dropped(machine, drop, starts_over):
    assert machine.submit(c.DropToken("t")).ok and machine.submit(drop).ok
    assert machine.submit(c.CreateToken(Token("t", "hash"), "hash")).ok == starts_over

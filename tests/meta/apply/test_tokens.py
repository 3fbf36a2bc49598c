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


def test_a_later_token_of_the_same_name_inherits_nothing_on_a_dropped_object(machine):
    assert machine.submit(c.CreateDatabase("unrelated")).ok and machine.submit(c.DropDatabase("unrelated", HOUR_NS)).ok
    dropped = machine.submit(c.DropRetentionPolicy("d", "p", HOUR_NS)).index
    for command in (c.DropToken("t"), c.CreateToken(Token("t", "new")), c.Undrop(dropped)):
        assert machine.submit(command).ok
    assert held(machine, "d", "p") == []


@pytest.mark.parametrize("is_undone", [False, True])
@pytest.mark.parametrize("drop", [c.DropRetentionPolicy("d", "p", HOUR_NS), c.DropDatabase("d", HOUR_NS)])
@pytest.mark.parametrize(
    "revocation", [None, c.DropToken("t"), c.ChangeTokenPrivilege("t", "d/p", Privilege.WRITE, False)]
)
def test_an_import_restores_what_a_drop_has_removed_but_not_what_was_revoked(machine, revocation, drop, is_undone):
    assert revocation is None or machine.submit(revocation).ok
    dropped = machine.submit(drop).index
    again = [c.Undrop(dropped)] if is_undone else [c.CreateDatabase("d"), c.CreateRetentionPolicy("d", "p", 0, 1)]
    assert all(machine.submit(command).ok for command in (*again, *[c.CreateToken(WRITER, WRITER.hash)] * 2))
    assert held(machine, "d", "p") == ([] if revocation else ["WRITE"])

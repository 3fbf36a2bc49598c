"""The state machine enforces the administrator and authentication rules, even for concurrent commands."""

import pytest

from dsdbd.meta import commands as c
from dsdbd.meta.state import authentication, decode_state, encode_state
from tests.meta.dialogue import Machine

LAST = "last_administrator"


def cluster(*nodes: str, level: int = 1) -> Machine:
    machine = Machine()
    for name in nodes:
        machine.submit(c.CreateDataNode(name, f"{name}:8086", f"{name}:8088"))
    machine.submit(c.RaiseFeatureLevel(level))
    return machine


def code(machine: Machine, command: c.Command) -> str:
    error = machine.submit(command).error
    return "" if error is None else error.code


def test_only_one_request_creates_first_administrator() -> None:
    machine = cluster("a")
    asked = [code(machine, c.CreateUser(name, "h", True, first=True)) for name in ("ann", "ben", "ann")]
    assert asked == ["", "administrator_exists", "administrator_exists"]
    assert list(machine.state.users) == ["ann"]
    # An authenticated client, or any client if authentication is disabled, can create more administrators.
    assert code(machine, c.CreateUser("ben", "h", True)) == ""


@pytest.mark.parametrize("remove", [c.DropUser("ann"), c.SetAdminPrivilege("ann", False)])
def test_last_administrator_cannot_be_removed(remove: c.Command) -> None:
    machine = cluster("a")
    machine.submit(c.DeclareAuthentication("a", True))
    machine.submit(c.CreateUser("ann", "h", True))
    machine.submit(c.CreateUser("ben", "h"))
    assert code(machine, remove) == LAST
    assert code(machine, c.DropUser("ben")) == ""
    machine.submit(c.CreateUser("eve", "h"))
    machine.submit(c.SetAdminPrivilege("eve", True))
    assert code(machine, remove) == ""
    assert code(machine, c.DropUser("eve")) == LAST
    # If authentication is disabled, no administrator is required.
    machine.submit(c.DeclareAuthentication("a", False))
    assert code(machine, c.DropUser("eve")) == ""


def test_feature_level_0_behaves_like_first_release() -> None:
    machine = cluster("a", level=0)
    for name in ("ann", "ben"):
        assert code(machine, c.CreateUser(name, "h", True, first=True)) == ""
        assert code(machine, c.DropUser(name)) == ""


def test_adding_or_removing_a_node_does_not_disable_authentication() -> None:
    machine = cluster("a")
    machine.submit(c.DeclareAuthentication("a", True))
    assert machine.state.authentication.required
    machine.submit(c.CreateDataNode("b", "b:8086", "b:8088"))
    machine.submit(c.DeclareAuthentication("b", False))
    assert machine.state.authentication.required
    assert "b:8088" in authentication.problems(machine.state)[0]
    # Removing the only node that has authentication enabled does not disable it either.
    machine.submit(c.DropDataNode(1, force=True))
    machine.submit(c.DeclareAuthentication("b", False))
    assert machine.state.authentication.required
    assert "again after a restart with true" in authentication.problems(machine.state)[0]
    machine.submit(c.DeclareAuthentication("b", True))
    assert authentication.problems(machine.state) == []
    machine.submit(c.DeclareAuthentication("b", False))
    assert not machine.state.authentication.required
    assert decode_state(encode_state(machine.state)) == machine.state


def test_mismatched_nodes_are_reported_without_locking_out_clients() -> None:
    machine = cluster("a", "b", "c")
    for name, enabled in (("a", True), ("b", False), ("c", True)):
        machine.submit(c.DeclareAuthentication(name, enabled))
    assert not machine.state.authentication.required
    (problem,) = authentication.problems(machine.state)
    assert "b:8088" in problem
    assert "auth-enabled = true" in problem
    # After the mismatched node is removed, the remaining nodes declare again that authentication is enabled.
    assert authentication.is_declared(machine.state, "a", enabled=True)
    machine.submit(c.DropDataNode(2, force=True))
    assert not authentication.is_declared(machine.state, "a", enabled=True)
    machine.submit(c.DeclareAuthentication("a", True))
    assert machine.state.authentication.required
    assert authentication.is_declared(machine.state, "a", enabled=True)


def test_authentication_is_disabled_at_every_node_or_not_at_all() -> None:
    machine = cluster("a", "b")
    for name in "ab":
        machine.submit(c.DeclareAuthentication(name, True))
    machine.submit(c.DeclareAuthentication("a", False))
    assert machine.state.authentication.required
    machine.submit(c.DeclareAuthentication("b", False))
    assert not machine.state.authentication.required

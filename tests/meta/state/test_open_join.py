"""The state machine decides who may receive the cluster secret, even for concurrent commands."""

import pytest

from dsdbd.limits import MAX_INVITATIONS
from dsdbd.meta import commands as c
from dsdbd.meta.detachment import detached
from dsdbd.meta.identity import format_for
from dsdbd.meta.state import MetaNode, decode_state, encode_state
from dsdbd.meta.state.open_join import LEVEL, JoinPolicy
from tests.meta.dialogue import Machine
from tests.meta.state.test_authentication import code

FOUND = c.InitCluster("0" * 32, JoinPolicy.OPEN)


def cluster(found: c.InitCluster = FOUND) -> Machine:
    machine = Machine()
    for command in (found, c.CreateDataNode("a", "a:8086", "a:8088"), c.RaiseFeatureLevel(LEVEL)):
        assert code(machine, command) == ""
    return machine


def outsiders(machine: Machine) -> list[str]:
    return [one.remote for one in machine.state.open_join.outsiders({one.uuid for one in machine.state.nodes})]


@pytest.mark.parametrize(
    "close", [c.CreateUser("ann", "h"), c.DeclareAuthentication("a", True), c.CloseOpenJoin(JoinPolicy.SETTING)]
)
def test_closed_cluster_never_reopens(close: c.Command) -> None:
    machine = cluster()
    machine.submit(c.DeclareAuthentication("a", False))
    assert code(machine, c.RecordSecretRecipient("b", "first")) == ""
    for command in (
        close,
        c.DropUser("ann"),
        c.DeclareAuthentication("a", False),
        c.CloseOpenJoin(JoinPolicy.OPEN),
        FOUND,
    ):
        machine.submit(command)
    assert code(machine, c.RecordSecretRecipient("c", "second")) == "join_closed"
    assert outsiders(machine) == ["first"]
    assert decode_state(encode_state(machine.state)) == machine.state


def test_cluster_of_an_earlier_version_cannot_be_opened() -> None:
    machine = cluster(c.InitCluster(FOUND.cluster_id))
    machine.submit(FOUND)
    assert code(machine, c.RecordSecretRecipient("b", "b")) == "join_closed"


def test_recipient_cannot_hide_behind_a_member() -> None:
    machine = cluster()
    for uuid, remote in (("a", "as a member"), ("b", "first"), ("b", "as another recipient")):
        machine.submit(c.RecordSecretRecipient(uuid, remote))
    machine.submit(c.CreateDataNode("b", "b:8086", "b:8088"))
    assert outsiders(machine) == ["as a member", "as another recipient"]


def test_renewal_forgets_only_recipients_that_cannot_have_the_new_secret() -> None:
    machine = cluster()
    machine.submit(c.RecordSecretRecipient("b", "before"))
    machine.submit(c.RecordSecretRecipient("c", "removed during the renewal"))
    renewal = machine.submit(c.RaiseFeatureLevel(LEVEL)).index
    machine.submit(c.RecordSecretRecipient("d", "during"))
    machine.submit(c.RecordSecretRenewal(renewal, ("a", "c")))
    assert outsiders(machine) == ["removed during the renewal", "during"]


def test_number_of_recipients_is_bounded() -> None:
    machine = cluster()
    codes = [code(machine, c.RecordSecretRecipient(str(one), "x")) for one in range(MAX_INVITATIONS + 1)]
    assert codes == [""] * MAX_INVITATIONS + ["too_many_recipients"]


def test_detached_copy_is_closed_and_has_no_recipients() -> None:
    machine = cluster()
    machine.submit(c.RecordSecretRecipient("b", "b"))
    state = machine.state
    copy = detached(state, state.index, "1" * 32, MetaNode(2, "a", "a:8091", "a:8088"), state.data_nodes, 10**18)
    assert (copy.open_join.policy, copy.open_join.recipients) == (JoinPolicy.RECOVERED, ())


def test_version_without_these_commands_rejects_the_directories() -> None:
    assert (format_for(LEVEL - 1), format_for(LEVEL)) == (4, 5)

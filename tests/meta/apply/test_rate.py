"""The work per command with a large state; slow, because it builds 10,000 shard groups."""

import sys

import pytest

from dsdbd.meta import commands as c
from dsdbd.meta import show_tables
from dsdbd.meta.apply.command import apply
from dsdbd.meta.envelope import Envelope, encode_envelope
from dsdbd.meta.state import decode_state, encode_state
from dsdbd.model.field_type import FieldType
from tests.meta.dialogue import Machine

HOUR = 3_600 * 10**9
GROUPS = 10_000


def lines_per_command(state, commands):
    """Apply the commands, and return the mean number of Python lines that each executes."""
    blobs = [encode_envelope(Envelope(f"q{n}", n, command)) for n, command in enumerate(commands)]
    lines, previous = 0, sys.gettrace()

    def count(_frame, event, _argument):
        nonlocal lines
        lines += event == "line"
        return count

    sys.settrace(count)
    try:
        for index, blob in enumerate(blobs):
            state, answer = apply(state, index + 1, blob)
            assert answer
    finally:
        sys.settrace(previous)
    return lines / len(blobs)


def filled(policies):
    """Build a state with 10,000 hourly shard groups across ``policies`` retention policies.

    Each retention policy has 1,000 measurements.
    """
    machine = Machine()
    for number in range(5):
        machine.submit(c.CreateDataNode(f"u{number}", f"h{number}:1", f"h{number}:2"))
    machine.submit(c.CreateDatabase("d", autocreate=False))
    fields = {f"m{n}": {f"f{f}": FieldType.FLOAT for f in range(10)} for n in range(1000)}
    each = GROUPS // policies
    for policy in range(policies):
        assert machine.submit(c.CreateRetentionPolicy("d", f"p{policy}", 0, 3, HOUR)).ok
        assert machine.submit(c.CreateFields("d", f"p{policy}", fields)).ok
        for start in range(0, each, 500):
            times = tuple((start + hour) * HOUR for hour in range(500))
            assert machine.submit(c.CreateShardGroups("d", f"p{policy}", times)).ok
    assert len(show_tables.show_shard_groups(machine.state).rows) == GROUPS
    return machine.state, each


@pytest.mark.slow
@pytest.mark.parametrize("policies", [4, 1])
def test_commands_do_not_visit_every_shard_group(policies):
    state, each = filled(policies)
    blob = encode_state(state)
    assert decode_state(blob) == state
    floats = {"x": FieldType.FLOAT}
    kinds = {
        "groups at the end": [c.CreateShardGroups("d", "p0", ((each + n) * HOUR,)) for n in range(1000)],
        "groups that exist": [c.CreateShardGroups("d", "p0", (n * HOUR,)) for n in range(1000)],
        "groups at the front": [c.CreateShardGroups("d", "p0", (-n * HOUR,)) for n in range(1, 1001)],
        "fields of new measurements": [c.CreateFields("d", "p0", {f"n{n}": floats}) for n in range(1000)],
        "users": [c.CreateUser(f"u{n}", "h") for n in range(1000)],
        "databases": [c.CreateDatabase(f"d{n}") for n in range(1000)],
    }
    lines = {name: lines_per_command(state, commands) for name, commands in kinds.items()}
    assert 0 < max(lines.values()) < each, lines

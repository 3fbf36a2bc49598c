"""A non-voter that receives only the changes has the same metadata as one that receives the whole state."""

from __future__ import annotations

import ast
import random
from pathlib import Path

import pytest
from msgspec.structs import replace

from dsdbd.cluster.metadata_updates import TaggedState, UpdateEncoder
from dsdbd.errors import CorruptData
from dsdbd.meta import commands as c
from dsdbd.meta.state import MetaState, decode_state, encode_state
from dsdbd.meta.state.layout import same_layout
from dsdbd.model.field_type import FieldType
from tests.meta import dialogue

WEEK_NS = 7 * 86_400 * 10**9


def test_any_two_states_of_the_scripts() -> None:
    states, rng = [], random.Random(1)
    for script in sorted(Path(dialogue.__file__).parent.glob("scripts/*.txt")):
        machine = dialogue.Machine()
        for line in script.read_text().splitlines():
            if line.startswith("> "):
                machine.submit(dialogue._literal(ast.parse(line[2:], mode="eval").body))
                states.append(machine.state)
    assert len(states) > 100
    encoder, known = UpdateEncoder(), TaggedState()
    for state in (*states, *states[::3], *states[::-1], *rng.choices(states, k=500)):
        known = known.updated(encoder.encode(state, known.tag))
        assert repr(known.state) == repr(decode_state(encode_state(state)))  # also compares types and order


@pytest.mark.slow
def test_updates_are_small_and_new_fields_keep_the_layout() -> None:
    machine, encoder = dialogue.Machine(), UpdateEncoder()
    machine.submit(c.CreateDataNode("n", "n", "n"))
    machine.submit(c.CreateDatabase("d"))
    assert machine.submit(c.CreateShardGroups("d", "autogen", tuple(2 * WEEK_NS * n for n in range(200)))).ok
    known = TaggedState().updated(encoder.encode(machine.state, ""))
    for step in range(150):
        field = c.CreateFields("d", "autogen", {f"m{step % 20}": {f"f{step}": FieldType.FLOAT}})
        for command in (field, c.CreateShardGroups("d", "autogen", ((2 * step + 1) * WEEK_NS,))):
            assert machine.submit(command).ok
            update = encoder.encode(machine.state, known.tag)
            before, known = known, known.updated(update)
            assert len(update) < 600
            assert encode_state(known.state) == encode_state(machine.state)
            assert same_layout(before.state, known.state) == (command is field)


def test_whole_state_is_sent_unless_the_base_is_known() -> None:
    encoder, state = UpdateEncoder(), MetaState("c", 1)
    known = TaggedState().updated(encoder.encode(state, ""))
    assert UpdateEncoder().encode(state, known.tag).endswith(encode_state(state))
    for index in range(100):
        state = replace(state, index=index)
        assert encoder.encode(state, None) == encode_state(state)
    assert encoder.encode(state, known.tag).endswith(encode_state(state))
    assert known.updated(encode_state(state)) == TaggedState("", state)


def test_unknown_levels_unknown_fields_and_truncated_updates_are_rejected() -> None:
    encoder = UpdateEncoder()
    known = TaggedState().updated(encoder.encode(MetaState(), ""))
    good = encoder.encode(MetaState(index=1), known.tag)
    for update in (encoder.encode(MetaState(feature_level=99), known.tag), good.replace(b"index", b"other"), good[:-1]):
        with pytest.raises(CorruptData):
            known.updated(update)

"""Nodes that apply one log never seem to have diverged, and nodes that apply different logs do."""

from __future__ import annotations

import random

import pytest

from dsdbd.limits import REQUEST_DEDUPE_ENTRIES
from dsdbd.meta.apply.command import apply
from dsdbd.meta.commands import RaiseFeatureLevel
from dsdbd.meta.envelope import Envelope, encode_envelope
from dsdbd.meta.state import MetaState, decode_state, encode_state
from dsdbd.meta.state.lineage import has_diverged, lineage_of

pytestmark = pytest.mark.slow


def after(state, request_id, level=4, barriers=0):
    envelope = encode_envelope(Envelope(request_id, 0, RaiseFeatureLevel(level)))
    return apply(state, state.index + 1 + barriers, envelope)[0]


def test_one_log_never_diverges():
    rng, states = random.Random(1), [after(MetaState(), "old", level=3)]
    assert lineage_of(states[0]) is None
    for number in range(3 * REQUEST_DEDUPE_ENTRIES):
        is_retry = rng.random() < 0.1
        states.append(after(states[-1], f"r{number - is_retry}", barriers=rng.random() < 0.1))
    newest = decode_state(encode_state(states[-1]))
    assert has_diverged(newest, lineage_of(states[-1])) is False
    for state in states:
        assert not has_diverged(newest, lineage_of(state))
        assert not has_diverged(state, lineage_of(newest))


def test_different_logs_stay_diverged():
    common = after(MetaState(), "common")
    one, other = after(common, "a"), after(common, "b")
    assert has_diverged(after(one, "ahead"), lineage_of(other))
    for number in range(2 * REQUEST_DEDUPE_ENTRIES):
        one, other = after(one, f"r{number}"), after(other, f"r{number}")
    assert has_diverged(decode_state(encode_state(one)), lineage_of(other))

"""The updates with which a meta node answers the polls of non-voters.

The sender gives each state a random tag, which the receiver returns with its next poll. If the sender still has that
state, it sends only the changes. A Raft index could not replace the tag, because the same index can stand for different
states after a recovery. Versions up to 0.3.0 send no tags, and exchange the plain encoded state.
"""

from __future__ import annotations

import secrets
from typing import NamedTuple

from dsdbd.meta.state import MetaState, decode_state, encode_state
from dsdbd.meta.state.delta import apply_delta, encode_delta

_WHOLE, _DELTA = b"W", b"D"
"""The first byte of an update, which precedes the tag. A plain encoded state starts with neither."""
_TAG_BYTES = 16
_MAX_SENT_STATES = 32


class TaggedState(NamedTuple):
    """A state and its sender's tag, which is empty if the next update must contain the whole state."""

    tag: str = ""
    state: MetaState = MetaState()

    def updated(self, update: bytes) -> TaggedState:
        """Return the state in the response to a poll with this tag. Raises CorruptData."""
        kind, tag, body = update[:1], update[1 : 1 + _TAG_BYTES].hex(), update[1 + _TAG_BYTES :]
        if kind == _DELTA:
            return TaggedState(tag, apply_delta(self.state, body))
        return TaggedState(tag, decode_state(body)) if kind == _WHOLE else TaggedState("", decode_state(update))


class UpdateEncoder:
    """Encodes updates, and remembers the states that were sent last. Use it on the event loop."""

    def __init__(self) -> None:
        self._sent: dict[str, MetaState] = {}
        self._tag = ""
        self._bodies: dict[str, bytes] = {}
        """The encodings of the newest state by the tag of their base, which is empty for the whole state."""

    def encode(self, state: MetaState, base_tag: str | None) -> bytes:
        """Return the update for a node that has the state ``base_tag``; None means that it does not use tags."""
        if self._sent.get(self._tag) is not state:
            self._tag, self._bodies = secrets.token_hex(_TAG_BYTES), {}
            self._sent[self._tag] = state
            if len(self._sent) > _MAX_SENT_STATES:
                del self._sent[next(iter(self._sent))]
        key = base_tag or ""
        # Only the whole state has a format number, by which a node rejects a feature level that it does not support.
        if key not in self._sent or self._sent[key].feature_level != state.feature_level:
            key = ""
        if key not in self._bodies:
            self._bodies[key] = encode_delta(self._sent[key], state) if key else encode_state(state)
        head = b"" if base_tag is None else (_DELTA if key else _WHOLE) + bytes.fromhex(self._tag)
        return head + self._bodies[key]

"""Selection of Raft voters as a cluster grows, shrinks and loses nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from dsdbd.meta.placement.votes import Candidate, Presence, failures_tolerated, next_change, wanted_votes

if TYPE_CHECKING:
    from collections.abc import Sequence

THERE, AWAY, LOST = Presence.THERE, Presence.AWAY, Presence.LOST


def settle(candidates: Sequence[Candidate], voters: set[str], leader: str) -> set[str]:
    """Apply voter changes until none remain, checking that a majority is available after each change."""
    voters = set(voters)
    for _ in range(3 * len(candidates) + 3):
        change = next_change(candidates, voters, leader)
        if change is None:
            return voters
        assert change.votes == (change.address not in voters)
        assert change.address != leader
        voters ^= {change.address}
        there = sum(one.address in voters and one.presence is THERE for one in candidates)
        assert failures_tolerated(len(voters), there) >= 0
    raise AssertionError("the votes never settle")


def nodes(zones: str, states: str = "") -> list[Candidate]:
    """Return one candidate per zone letter in ``zones``. In ``states``, "-" is briefly down and "x" is lost."""
    presences = {" ": THERE, "-": AWAY, "x": LOST}
    return [
        Candidate(f"{zone}{number}", zone, presences[state])
        for number, (zone, state) in enumerate(zip(zones, states.ljust(len(zones)), strict=True))
    ]


def test_large_clusters_have_three_or_five_voters() -> None:
    for count, votes in enumerate((1, 2, 3, 3, 5, 5, 5, 5), 1):
        assert len(settle(nodes("a" * count), {"a0"}, "a0")) == votes == wanted_votes(count)
    # A cluster that predates this rule can have more voters.
    assert len(settle(nodes("a" * 9), {f"a{number}" for number in range(9)}, "a4")) == 5


def test_voters_are_spread_over_zones() -> None:
    assert settle(nodes("aaaabbc"), {"a0"}, "a0") == {"a0", "a1", "b4", "b5", "c6"}
    assert settle(nodes("aaabc"), {"a0", "a1", "a2"}, "a1") == {"a0", "a1", "a2", "b3", "c4"}
    assert settle(nodes("aabc"), {"a0", "a1", "b2"}, "a0") == {"a0", "b2", "c3"}


def test_lost_voter_is_replaced_but_briefly_down_voter_is_not() -> None:
    assert settle(nodes("aaaa", "  - "), {"a0", "a1", "a2"}, "a0") == {"a0", "a1", "a2"}
    assert settle(nodes("aaaa", "  x "), {"a0", "a1", "a2"}, "a0") == {"a0", "a1", "a3"}
    # No replacement is available, so the node remains a voter.
    assert settle(nodes("aaa", "  x"), {"a0", "a1", "a2"}, "a0") == {"a0", "a1", "a2"}
    # Three available voters tolerate one more failure than five voters of which two are lost.
    assert settle(nodes("aaaaa", "   xx"), {f"a{number}" for number in range(5)}, "a0") == {"a0", "a1", "a2"}


@given(
    st.lists(st.tuples(st.sampled_from("abc"), st.sampled_from(Presence), st.booleans()), min_size=1, max_size=12),
)
def test_voters_converge_without_losing_quorum(found: list[tuple[str, Presence, bool]]) -> None:
    candidates = [Candidate(f"n{number}", zone, presence) for number, (zone, presence, _) in enumerate(found)]
    candidates[0] = replace(candidates[0], presence=THERE)
    voters = {"n0"} | {one.address for one, (_, _, votes) in zip(candidates, found, strict=True) if votes}
    there = sum(one.address in voters and one.presence is THERE for one in candidates)
    if failures_tolerated(len(voters), there) >= 0:
        assert len(settle(candidates, voters, "n0")) <= max(5, len(voters))

"""A node campaigns only shortly after a majority has granted the pre-votes of its current round."""

import pytest

from dsdbd.meta.raft.prevote import PreVote, Step


def asking(now_s=0.0):
    vote = PreVote("b", 10)
    assert vote.yields_to("a", now_s)
    assert vote.poll(now_s, 20) is Step.ASK
    return vote


@pytest.mark.parametrize(("voters", "needed"), [(2, 1), (3, 1), (4, 2), (5, 2)])
def test_a_majority_permits_one_campaign(voters, needed):
    vote = asking()
    vote.grant("outdated", vote.round - 1, voters, 0)
    for peer in "ac"[:needed]:
        vote.grant("b", vote.round, voters, 0)
        assert vote.poll(0, 20) is Step.WAIT
        vote.grant(peer, vote.round, voters, 0)
    assert vote.poll(0, 20) is Step.CAMPAIGN
    vote.grant("late", vote.round, voters, 0)
    assert vote.poll(0, 20) is Step.WAIT


def test_a_majority_expires_with_the_timeout_or_a_new_role():
    for now_s, is_reset, step in ((9.9, False, Step.CAMPAIGN), (10, False, Step.WAIT), (0, True, Step.WAIT)):
        vote = asking()
        vote.grant("a", vote.round, 3, 0)
        if is_reset:
            vote.reset()
        assert vote.poll(now_s, 20) is step


def test_a_new_round_starts_after_the_pause_without_the_earlier_votes():
    vote = asking()
    vote.ask_again()
    assert vote.poll(0, 20) is Step.ASK
    vote.grant("a", vote.round, 5, 0)
    assert [vote.poll(now_s, 20) for now_s in (19.9, 20)] == [Step.WAIT, Step.ASK]
    vote.grant("c", vote.round, 5, 20)
    assert (vote.poll(20, 20), vote.round) == (Step.WAIT, 3)


def test_a_transfer_needs_no_pre_votes():
    vote = asking()
    vote.transferring = True
    assert vote.poll(0, 20) is Step.CAMPAIGN


def test_the_lower_of_two_simultaneous_candidates_yields():
    vote = asking(100)
    assert vote.yields_to("c", 100) and not vote.yields_to("a", 101) and vote.yields_to("a", 101.01)

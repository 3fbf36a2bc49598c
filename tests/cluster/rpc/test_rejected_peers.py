from __future__ import annotations

from dsdbd.cluster.rpc.rejected_peers import RefusedPeers, SecretVerdicts


def test_rejection_clears_on_connection_or_expiry() -> None:
    now_s = 0.0
    refusals = RefusedPeers(lambda: now_s)
    refusals.note("a:1", "another secret")
    refusals.note("b:1", "another cluster")
    refusals.note("c:1", "another version")
    assert refusals.current(()) == {"a:1": "another secret", "b:1": "another cluster", "c:1": "another version"}
    assert set(refusals.current({"a:1"})) == {"b:1", "c:1"}
    assert set(refusals.current(())) == {"b:1", "c:1"}, "a peer that was connected since is not refused any more"
    refusals.over("c:1")
    now_s = 100.0
    refusals.note("b:1", "another secret")
    now_s = 200.0
    assert refusals.current(()) == {"b:1": "another secret"}
    now_s = 300.0
    assert refusals.current(()) == {}


def test_only_the_side_without_the_leader_or_a_majority_has_the_wrong_secret() -> None:
    now_s = 0.0
    verdicts = SecretVerdicts(lambda: now_s)
    assert verdicts.rejecting("") == []
    verdicts.note("a:1", accepted=False)
    assert verdicts.rejecting("") == ["a:1"] and verdicts.rejecting("self:1") == []
    verdicts.note("b:1", accepted=True)
    assert verdicts.rejecting("") == verdicts.rejecting("b:1") == []
    assert verdicts.rejecting("a:1") == ["a:1"]
    verdicts.note("b:1", accepted=False)
    assert verdicts.rejecting("") == ["a:1", "b:1"] and verdicts.rejecting("self:1") == []
    now_s = 60.0
    assert verdicts.rejecting("") == []

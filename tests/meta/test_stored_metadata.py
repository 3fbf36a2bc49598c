"""A stopped node's metadata is the newer of its Raft log and its cache."""

import pytest

from dsdbd.meta.raft.log.journal import Journal
from dsdbd.meta.raft.log.offline import force_sole_voter
from dsdbd.meta.state import MetaState, encode_state
from dsdbd.meta.stored_metadata import CACHE_NAME, read_metadata, write_cache


@pytest.mark.parametrize(("cached", "expected"), [(40, "logged"), (50, "logged"), (60, "cached")])
def test_newer_copy_is_read(tmp_path, cached, expected):
    force_sole_voter(tmp_path / "raft", "a:1", 50, encode_state(MetaState("logged", index=50)))
    write_cache(tmp_path / CACHE_NAME, MetaState("cached", index=cached))
    found = read_metadata(tmp_path)
    assert (found.state.cluster_id, found.voters, found.last_index) == (expected, {"a:1"}, 50)


def test_learner_with_an_empty_log_has_the_cached_metadata(tmp_path):
    (tmp_path / "raft").mkdir()
    Journal(tmp_path / "raft" / "raft.journal", first_members=("a:1", "b:1")).close()
    write_cache(tmp_path / CACHE_NAME, state := MetaState("c", index=7))
    assert read_metadata(tmp_path).state == state

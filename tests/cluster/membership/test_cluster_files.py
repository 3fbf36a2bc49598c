from __future__ import annotations

from dsdbd.cluster.membership.cluster_files import difference


def test_warning_lists_minority_nodes_deterministically() -> None:
    assert difference({}) == difference({"a": ""}) == difference({"a": "1", "b": "", "c": "1"}) == ""
    said = "the cluster file on b differs from the file on a, c: copy the correct file to all hosts"
    assert difference({"c": "1", "b": "2", "a": "1"}) == difference({"b": "2", "a": "1", "c": "1", "d": ""}) == said
    # If two groups have the same size, the group with the lowest address is the reference.
    assert difference({"b": "2", "a": "1"}).startswith("the cluster file on b differs from the file on a:")
    many = {f"{number}": "1" for number in range(9)}
    assert "the file on 0, 1, 2 and 6 more:" in difference(many | {"x": "2"})

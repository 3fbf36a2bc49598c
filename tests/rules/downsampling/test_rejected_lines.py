"""``/api/v3/write_lp`` treats a collision with a summary like any other rejected line."""

from tests.rules.downsampling.history import START
from tests.rules.downsampling.test_late_writes import FREE, downsampled, totals
from tests.rules.writes.test_rejected_lines import contents, write


def test_collision_refuses_the_batch_or_is_listed(cluster):
    (node,) = downsampled(cluster)
    before = totals(node), contents(node)[1]
    known = [f"m,host=a v=2 {FREE}", f"m,host=a v=99 {START + 5}"]
    for batch in (known, [*known, f"m,host=a w=3i {START + 5}"]):
        assert write(node, batch, accept_partial="false").json["data"]["line_number"] == 2
        assert (totals(node), contents(node)[1]) == before
    listed = write(node, [*known, f"m,host=a w=3 {START + 5}", "m v=", f"m,host=b v=1 {START}"]).json["data"]
    found = [(one["line_number"], "downsampled time range" in one["error_message"]) for one in listed]
    assert found == [(2, True), (4, False), (5, True)]
    assert node.rows("SELECT w FROM m", db="d", epoch="s") == [[START + 5, 3]]

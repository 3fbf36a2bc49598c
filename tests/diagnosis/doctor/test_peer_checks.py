"""Clock skew of peers, estimated from the whole-second Date header of their responses."""

from __future__ import annotations

from email.utils import formatdate

import pytest

from dsdb_tools.diagnosis.doctor.peer_checks import clock_skew_s

NOW_S = 1_800_000_000


@pytest.mark.parametrize(
    ("shown_s", "sent_s", "received_s", "apart_s"),
    [
        (NOW_S, NOW_S + 0.2, NOW_S + 0.3, 0),
        (NOW_S, NOW_S + 0.9, NOW_S + 1.1, 0),
        (NOW_S, NOW_S - 5, NOW_S + 5, 0),
        (NOW_S + 60, NOW_S, NOW_S + 0.5, 59.5),
        (NOW_S - 60, NOW_S, NOW_S + 0.5, 59),
    ],
)
def test_clock_skew_excludes_measurement_uncertainty(
    shown_s: float, sent_s: float, received_s: float, apart_s: float
) -> None:
    assert clock_skew_s(formatdate(shown_s, usegmt=True), sent_s, received_s) == apart_s


def test_response_without_valid_date_has_no_skew() -> None:
    assert clock_skew_s("", NOW_S, NOW_S) == clock_skew_s("noon", NOW_S, NOW_S) == 0

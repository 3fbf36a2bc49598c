"""The byte rate is within the limit for any chunk sizes and delays between chunks."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from dsdbd.cluster.load.rate_limiter import RateLimiter


@given(st.integers(1, 10**9), st.lists(st.tuples(st.integers(1, 1 << 20), st.floats(0, 2)), max_size=50))
def test_byte_rate_is_limited(bytes_per_s: int, pieces: list[tuple[int, float]]) -> None:
    rate, now_s, total = RateLimiter(bytes_per_s), 1000.0, 0
    begun_s = now_s
    for size_bytes, busy_s in pieces:
        now_s += busy_s
        total += size_bytes
        wait_s = rate.wait_s(size_bytes, now_s)
        assert wait_s >= 0
        now_s += wait_s
        # A burst of 0.1 seconds' worth of bytes is allowed.
        assert total <= bytes_per_s * (now_s - begun_s + 0.1) * 1.001 + 1


def test_zero_rate_means_unlimited() -> None:
    assert RateLimiter(0).wait_s(1 << 30, 5.0) == 0

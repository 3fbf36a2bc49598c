"""The bit layout of a row version, which increases with time and has the issuing node's ID in its low bits."""

from __future__ import annotations

NODE_BITS = 10
NODES = 1 << NODE_BITS
"""The increment between the row versions that one node can issue. The values in between belong to other nodes."""

"""The metadata of a running voter, for the facts that no statement shows."""

from dsdbd.cluster.rpc.outcomes import polled_metadata
from dsdbd.meta.state import FEATURE_LEVEL, decode_state
from tests.live.digests import signed_body


def metadata_of(voter):
    _, encoded = polled_metadata(signed_body(voter, "GET", "/?index=0"))
    return decode_state(encoded)


def has_newest_level(voter):
    """Ask the node, because nothing is logged after an upgrade from a release that has the same level."""
    return metadata_of(voter).feature_level == FEATURE_LEVEL

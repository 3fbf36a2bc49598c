"""Checks that the encryption settings, which are configured per node, are consistent across the cluster.

Passwords and data are the same on every node, so a single node without encryption exposes them for the whole cluster.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.cluster.rpc.secret import is_loopback
from dsdbd.config import split_address
from dsdbd.config.optional_listeners import optional_addresses

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from dsdbd.cluster.local_node import LocalNode

_MESSAGES = {
    "https": (
        "TLS for clients is enabled on {enabled} but not on {disabled}, where passwords and data cross the "
        "network unencrypted. On each affected node, set [http] https-enabled = true and https-certificate, then "
        "run: sudo service dsdb restart"
    ),
    "encryption": (
        "TLS between nodes is enabled on {enabled} but not on {disabled}, so replicated data crosses the network "
        'unencrypted. On each affected node, remove [cluster] encryption = "never", then run: sudo service '
        "dsdb restart"
    ),
}


def own_protections(node: LocalNode) -> dict[str, bool]:
    """Return whether each kind of encryption is enabled on this node, omitting kinds that the node does not need."""
    config, found = node.config, {}
    addresses = [one.address for one in optional_addresses(config)]
    if config.http.enabled:
        addresses.append(config.http.bind_address)
    # A node may restrict its API to local clients, such as a proxy that terminates TLS.
    is_private = not _is_local(node.addresses.tcp) and all(map(_is_local, addresses))
    if addresses and (config.http.https_enabled or not is_private):
        found["https"] = config.http.https_enabled
    if node.peers.security.is_wanted or config.cluster.encryption == "never":
        found["encryption"] = node.peers.security.is_wanted
    return found


def protection_gaps(by_address: Mapping[str, Mapping[str, bool]]) -> Iterator[str]:
    """Yield a message for each kind of encryption that is enabled on some nodes but disabled on others."""
    for name, message in _MESSAGES.items():
        enabled = sorted(address for address, found in by_address.items() if found.get(name) is True)
        disabled = sorted(address for address, found in by_address.items() if found.get(name) is False)
        if enabled and disabled:
            more = f" and {len(enabled) - 1} more" if len(enabled) > 1 else ""
            yield message.format(enabled=enabled[0] + more, disabled=", ".join(disabled))


def _is_local(address: str) -> bool:
    return is_loopback(split_address(address)[0])

"""Reads the shards of this node for any coordinator: ``shards`` finds them, and ``executor`` reads them."""

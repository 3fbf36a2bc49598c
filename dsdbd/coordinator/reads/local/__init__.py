"""Reads local shards for any coordinator: ``shards`` finds them, and ``executor`` reads them."""

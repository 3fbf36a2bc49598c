"""Reads local shards for any coordinator."""

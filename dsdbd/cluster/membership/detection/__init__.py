"""Failure detection: which peers are down, slow, full or cut off, and which of their writes a node may have missed."""

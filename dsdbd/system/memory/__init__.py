"""Measures memory use, and divides a node's memory among its components and queries."""

"""Measures how the cost of a request and the capacity of a cluster change with the number of nodes."""

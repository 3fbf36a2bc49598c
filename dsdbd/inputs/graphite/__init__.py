"""Graphite's plaintext protocol, in which each line has a name, a value and a timestamp.

``templates`` maps a name to a measurement, tags and a field, and ``decoder`` converts the lines to points.
"""

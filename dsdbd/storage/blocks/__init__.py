"""Blocks of sorted rows that scans read from memory and from segments, and the tombstones that hide rows.

Rows with the same series and timestamp are merged: for each field, the value with the highest version wins. The
coordinator assigns each write a version that is stored with every row, so replicas converge regardless of the order in
which writes arrive.
"""

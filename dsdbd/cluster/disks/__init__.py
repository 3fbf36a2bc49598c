"""Detects empty, foreign and stale data directories, and handles lost disks."""

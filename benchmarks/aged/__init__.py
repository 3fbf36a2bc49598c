"""Compares databases that have the same active data, but one and ten times the history."""

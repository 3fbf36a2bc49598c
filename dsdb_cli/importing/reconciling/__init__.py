"""Verifies that the points of an imported file are in the cluster.

Each point is identified by a 64-bit hash of its series and timestamp (``point_keys``). The ``ledger`` records the keys
of all points that were sent. ``read_back`` queries the cluster for the same measurements and time range, and the two
sets of keys are intersected, so the result is correct even if the cluster also contains other points. Keys are stored
in a temporary file (``key_file``), so memory use does not depend on the size of the import.
"""

"""Cluster time and write versions.

Every write and delete gets a version from its coordinator's hybrid logical clock. A version is a timestamp in
nanoseconds whose lowest ten bits are the node ID, so two nodes never issue the same version. A ceiling stored on disk
keeps versions increasing across restarts. ``agreed_time`` computes the time that a majority of clocks agree on, which
retention and all other irreversible decisions use.
"""

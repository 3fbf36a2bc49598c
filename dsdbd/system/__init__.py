"""Operating system services: clocks, disks, crash-safe files, sockets, certificates, logging and systemd.

These modules do not depend on the database, so every other package can use them.
"""

"""Node startup: the command line, configuration, identity, disks and cluster membership.

``dsdbd.main`` parses the command line. ``process.run`` then runs ``dsdbd.node.serve``, which uses the other modules.
"""

"""Distribution of the cluster secret to nodes, and renewal of the secret without downtime.

``renewal`` coordinates a renewal and explains the protocol, and ``keyring`` applies its steps on each node.
``invitations`` transfers the secret to a node that has no valid secret, ``cluster_file`` handles the secret in the
cluster file, and ``health`` reports problems.
"""

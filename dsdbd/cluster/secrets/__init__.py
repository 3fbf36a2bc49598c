"""How the cluster secret reaches a node, and how it is renewed while the cluster serves requests.

``renewal`` coordinates a renewal and explains the protocol, and ``keyring`` applies its steps on each node.
``invitations`` transfers the secret to a node that has no valid secret, ``cluster_file`` handles the secret of the
cluster file, and ``health`` reports problems.
"""

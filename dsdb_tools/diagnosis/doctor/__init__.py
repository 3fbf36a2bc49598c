"""`dsdb doctor`: checks that a host meets a node's requirements. ``examination`` runs the ``*_checks`` modules."""

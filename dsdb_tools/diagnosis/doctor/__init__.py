"""`dsdb doctor`: compares a host with a node's requirements. ``examination`` runs the ``*_checks`` modules."""

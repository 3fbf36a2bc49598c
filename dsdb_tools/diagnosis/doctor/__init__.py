"""Measures what a node has against what it needs: ``examination`` runs the ``*_checks``, which give findings."""

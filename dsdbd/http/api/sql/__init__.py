"""The ``/sql`` endpoint: ``request`` parses a request, and ``handler`` runs it and streams the rows."""

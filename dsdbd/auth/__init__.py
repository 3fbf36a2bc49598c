"""Authentication and authorization of users, for both HTTP and the PostgreSQL protocol.

``authorizer`` checks credentials and privileges. ``password_cache`` verifies passwords without blocking other requests,
and ``login_queue`` decides whose password is verified next.
"""

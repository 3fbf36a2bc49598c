"""Authentication and authorization of HTTP requests.

``authorizer`` checks clients' credentials and privileges, ``password_cache`` verifies passwords without blocking other
requests, ``node_signature`` authenticates requests from other nodes, and ``browser_requests`` rejects cross-site
requests that would make changes. ``form_login`` limits how much of a form is read before its sender is authenticated.
"""

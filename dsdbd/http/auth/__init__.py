"""Authentication and authorization of HTTP requests.

``request_authorizer`` passes a client's credentials to ``dsdbd.auth``, ``node_signature`` authenticates requests from
other nodes, and ``browser_requests`` rejects cross-site requests that would make changes. ``form_login`` limits how
much of a form is read before its sender is authenticated.
"""

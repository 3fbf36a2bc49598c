"""Decides who sends a request, and whether the sender may do what it asks for.

``authorizer`` checks the credentials of clients and their privileges, ``password_cache`` verifies passwords without
blocking other requests, ``node_signature`` recognizes requests of the cluster's own nodes, and ``browser_requests``
refuses changes that a browser sends for a page of another site. ``form_login`` limits how much of a form is read before
its sender is authenticated.
"""

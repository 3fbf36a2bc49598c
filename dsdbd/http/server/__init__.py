"""Code shared by all endpoints: size-limited bodies, responses, errors, statistics and logging.

A request first passes through ``middleware``, which converts errors into responses and writes the access log. Handlers
read bodies with ``request_body`` and build responses with ``responses``. ``client_disconnect`` cancels a request's work
when its client disconnects.
"""

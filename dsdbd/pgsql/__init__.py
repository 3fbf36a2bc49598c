"""The PostgreSQL wire protocol, which lets PostgreSQL clients query DSDB in SQL.

``listener`` accepts connections, ``link`` handles the I/O of each connection, and ``login`` authenticates the client. A
``session`` then reads the client's messages. ``statement_runner`` runs transaction, setting and cursor commands itself
and passes queries through ``query_gateway`` to the SQL engine (``dsdbd.sql``). ``row_sender`` streams the result rows.

``messages``, ``statements`` and ``values`` do no I/O: they encode and decode messages, parse commands, and convert
Arrow columns to PostgreSQL values.
"""

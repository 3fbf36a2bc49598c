"""A recursive-descent parser for InfluxQL 1.x.

``lexer`` splits the query into tokens, ``cursor`` steps through the tokens and builds error messages, and
``expressions`` parses expressions by operator precedence. ``statements`` dispatches on the leading keywords of a
statement to a parse function in ``select``, ``show`` or ``ddl``.

To add a statement, add its class to ``ast``, its keywords to the table in ``statements``, its formatter to
``format.statements`` and its required privilege to ``privileges``.
"""

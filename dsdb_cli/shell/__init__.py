"""The shell, which groups input lines into statements and runs each as a built-in command or as a query.

``statements`` groups lines, ``command_parser`` parses one command, and ``session`` runs it and prints the result. The
terminal (``interactive``), pipes and ``-execute`` share all three. To add a command, add its keyword to
``command_parser``, its implementation to ``session`` and its description to ``help_texts``. Anything that
would change the output for scripts belongs in ``terminal_session``.
"""

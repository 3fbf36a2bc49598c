"""Packs what a question to others needs.

``node_files`` makes the texts that only the machine of a node can give. The daemon serves them at
``/debug/report``, and ``gathering`` makes them where no node answers, else it adds what the API tells. ``privacy``
removes from all of it what is nobody else's business, using ``literals`` for statements and ``log_privacy`` for logs.
"""

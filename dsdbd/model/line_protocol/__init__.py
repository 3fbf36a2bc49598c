"""Parsing and formatting of line protocol, the text format in which clients write points.

``parser`` parses a request body into columns, using one of two readers that produce identical results:

- ``compiled`` is written in C++ (``body_reader.hpp``, ``text.hpp``) and built when the package is installed.
- ``line_reader`` is the Python fallback, and the reference implementation that tests compare against.

``grammar`` parses a single line and supplies the error messages for both readers. ``writer`` formats points as line
protocol for subscriptions.
"""

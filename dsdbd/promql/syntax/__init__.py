"""Parses PromQL.

The ``promql-parser`` package applies the grammar and checks the types. It reports no positions, crashes on deeply
nested input, validates patterns with Rust's syntax instead of RE2's, and rejects or rounds some numbers and durations.
``outline`` therefore checks the order and nesting of the ``tokens`` first, and replaces selectors and ``literals`` with
numbered placeholders. ``parser`` converts the package's syntax tree to the nodes in ``tree``.
"""

"""Parse InfluxQL 1.x into a syntax tree and format the tree as text, without executing anything.

``parser/`` turns a query into statements (``ast``, ``ast_show``). ``format/`` formats any node in a normalized form
that parses back to the same tree; that form is used for column names, SHOW QUERIES, error messages and stored
continuous queries. Error messages and their positions match InfluxDB 1.x, because clients compare them.

Query execution relies on four more modules: ``where`` splits a condition into a time range and the remaining condition,
``constant_folding`` evaluates expressions such as ``now() - 1h``, ``privileges`` lists the privileges that a statement
requires, and ``statement_cache`` parses each query shape only once.

The package performs no I/O. The current time is passed as an argument.
"""

from dsdbd.influxql.format import statements as _complete  # noqa: F401  registers the statements with to_text
from dsdbd.influxql.format.expressions import column_name, quote_identifier, quote_string, to_text
from dsdbd.influxql.statement_cache import parse

__all__ = ["column_name", "parse", "quote_identifier", "quote_string", "to_text"]

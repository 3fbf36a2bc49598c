"""InfluxQL 1.x: text to syntax tree and back, without executing anything.

``parser/`` turns text into statements (``ast``, ``ast_show``), ``format/`` prints any node in its normal form, which
parses back to the same tree: column names, SHOW QUERIES, error messages and the stored text of continuous queries come
from there. Error texts and their positions are those of InfluxDB 1.x, because clients compare them.

Queries build on four more modules: ``where`` splits a condition into a time range and the rest, ``constant_folding``
computes ``now() - 1h``, ``privileges`` lists the privileges that a statement needs, and ``statement_cache`` parses each
query shape only once.

Everything here is pure: time arrives as an argument.
"""

from dsdbd.influxql.format import statements as _complete  # noqa: F401  registers the statements with to_text
from dsdbd.influxql.format.expressions import column_name, quote_identifier, quote_string, to_text
from dsdbd.influxql.statement_cache import parse

__all__ = ["column_name", "parse", "quote_identifier", "quote_string", "to_text"]

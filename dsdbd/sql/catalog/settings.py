"""The PostgreSQL settings that clients read, with their defaults."""

import re

from dsdbd.limits import MAX_SQL_CONNECTIONS
from dsdbd.version import VERSION

SERVER_VERSION = "15.0"
SETTINGS = {
    "application_name": "",
    "array_nulls": "on",
    "block_size": "8192",
    "bytea_output": "hex",
    "client_encoding": "UTF8",
    "client_min_messages": "notice",
    "DateStyle": "ISO, MDY",
    "default_table_access_method": "heap",
    "default_tablespace": "",
    "default_transaction_deferrable": "off",
    "default_transaction_isolation": "read committed",
    "default_transaction_read_only": "on",
    "dsdb.allow_stale": "default",
    "dsdb.consistency": "default",
    "dsdb.dialect": "duckdb",
    "dsdb.downsampled": "estimates",
    "dsdb.partial": "off",
    "dsdb.prune": "on",
    "extra_float_digits": "1",
    "idle_in_transaction_session_timeout": "0",
    "in_hot_standby": "off",
    "integer_datetimes": "on",
    "IntervalStyle": "postgres",
    "is_superuser": "off",
    "jit": "off",
    "lc_collate": "C.UTF-8",
    "lc_ctype": "C.UTF-8",
    "lc_messages": "C.UTF-8",
    "lc_monetary": "C.UTF-8",
    "lc_numeric": "C.UTF-8",
    "lc_time": "C.UTF-8",
    "lock_timeout": "0",
    "max_connections": str(MAX_SQL_CONNECTIONS),
    "max_identifier_length": "63",
    "max_index_keys": "32",
    "quote_all_identifiers": "off",
    "role": "none",
    "search_path": "public",
    "server_encoding": "UTF8",
    "server_version": SERVER_VERSION,
    "server_version_num": "150000",
    "session_authorization": "",
    "standard_conforming_strings": "on",
    "statement_timeout": "0",
    "TimeZone": "UTC",
    "timezone_abbreviations": "Default",
    "transaction_deferrable": "off",
    "transaction_isolation": "read committed",
    "transaction_read_only": "on",
    "transform_null_equals": "off",
    "work_mem": "4MB",
}
VERSION_TEXT = f"PostgreSQL {SERVER_VERSION} (DSDB {VERSION})"
"""The result of ``version()``, from which clients read the PostgreSQL version."""
TIME_UNITS_MS = {"us": 1e-3, "ms": 1.0, "": 1.0, "s": 1e3, "min": 6e4, "h": 3.6e6, "d": 8.64e7}
_NAMES = {name.lower(): name for name in SETTINGS}
_DURATION = re.compile(r"(\d{1,15}(?:\.\d{0,15})?)\s*+(us|ms|s|min|h|d|)")


def canonical_name(name: str) -> str:
    """Return PostgreSQL's canonical spelling of a setting name. Setting names are case-insensitive."""
    return _NAMES.get(name.lower(), name.lower())


def milliseconds(value: str) -> int | None:
    """Return the value of a timeout setting in milliseconds, or None if it is not a duration."""
    found = _DURATION.fullmatch(value.strip())
    return None if found is None else round(float(found[1]) * TIME_UNITS_MS[found[2]])

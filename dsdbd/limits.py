"""Fixed limits of the database, each with its reason. Limits that an operator may change are in the configuration."""

from __future__ import annotations

# --- line protocol and points
MAX_WRITE_BODY_BYTES = 25_000_000
"""A larger write body is refused with 413 before it is read: the default of InfluxDB 1.x."""
MAX_WRITE_BYTES_HELD = 256 << 20
"""Bodies of write requests that one node holds at once, ten of the largest; a further one is refused with 503."""
MAX_REPLICATION_BYTES_HELD = 256 << 20
"""Encoded batches on their way to other replicas, those of answered requests included: a replica that hangs holds each
for ``shard-writer-timeout``. Beyond it the replica counts as not reached."""
MAX_LINE_BYTES = 1 << 20
"""A longer line of line protocol is refused: it is a mistake, and would fill every buffer of the write
path."""
MAX_KEY_BYTES = 65_535
"""Longest series key (measurement and tags), as in InfluxDB 1.x."""
MAX_KNOWN_LABELS_BYTES = 256 << 20
"""Cached Prometheus label sets and their series keys, about 400,000. The memory budget can lower this limit. Labels
that are not cached are converted on every scrape, which takes several times as long as storing the samples."""
MAX_HISTOGRAM_BUCKETS = 1_000
"""Buckets of a native histogram, each of which becomes a series; programs that count have 160 at most as they come."""
MAX_NEW_KEY_BYTES = 64 << 20
"""Series keys made for one request of Prometheus or OpenTelemetry: a few bytes of it may stand for long labels."""
MAX_STRING_BYTES = 65_536
"""Longest string field value, as InfluxDB 1.x documents it."""
MAX_REPORTED_LINES = 20
"""A write error names at most this many bad lines, then counts the rest, so that the error stays readable."""
MAX_FIELD_SETS_PER_WRITE = 100_000
"""Different sets of fields, counted for each measurement, in one write body, and different sets of tag keys. Each may
need a table of its own, which takes much longer than a line; a body with more is refused with 413 before anything is
stored."""
MAX_COLUMNS_PER_WRITE = 200_000
"""Fields in all these sets together, and tag keys, likewise."""

# --- metadata
MAX_COMMAND_BYTES = 256 << 10
"""Largest metadata command: above it the Raft library takes a path whose end test is wrong."""
MAX_DROPPED_OBJECTS = 1_000
"""Dropped databases, retention policies and shards that the metadata keep for UNDROP; beyond it the oldest expire
early."""
MAX_DROPPED_OBJECT_ITEMS = 1_000_000
"""Measurements, fields and shards in all of them, some tens of megabytes; beyond it the oldest expire early, too."""
MAX_RAFT_FRAME_BYTES = 64 << 20
"""Largest message between two meta nodes; a snapshot travels in pieces far below it."""
MAX_RAFT_BUFFER_BYTES = 256 << 20
"""Unsent bytes to one peer at which the connection is closed and opened again."""
MAX_RAFT_SNAPSHOT_BYTES = 256 << 20
"""Largest metadata snapshot, packed or unpacked: a hundred times the practical ceiling of 200,000 shard groups."""
MAX_RAFT_JOURNAL_BYTES = 64 << 20
"""Growth of the Raft journal since its last compaction that forces the next one, whatever the number of entries."""
MAX_RAFT_PROPOSALS = 10_000
"""Commands of one node waiting for their commit; a further one is refused at once."""
MAX_RAFT_HANDSHAKES = 64
"""Raft connections that have not yet proved the cluster secret; further ones are closed at once."""
MAX_RAFT_LEARNERS = 32
"""Nodes replicated without a vote by one node; joining and leaving are brief, so more is a mistake."""
MIN_METADATA_FREE_BYTES = 8 << 20
"""Free space under which no database, shard group or field is created any more, so that they can still be dropped."""
MIN_RAFT_FREE_BYTES = 1 << 20
"""Free space under which the Raft log takes no entry at all, so that votes and terms can still be written."""
REQUEST_DEDUPE_ENTRIES = 10_000
"""Results of recent commands in the replicated state, so that a repeated request is not applied twice."""
REQUEST_DEDUPE_CHUNK_BYTES = 64 << 10
"""Bytes of results at which one of the table's hundred chunks is closed: 7 MB, unless single results are larger."""
MAX_TOMBSTONES = 1_000
"""Removed nodes remembered; far more than a cluster replaces while an old disk may still come back."""
MAX_ZONE_CHARACTERS = 64
"""Longest name of a zone: each node's is in the metadata, in messages and in a column of `dsdb node list`."""
MAX_PAUSE_S = 7 * 86_400.0
"""Longest pause of a node for maintenance: as long as others keep hints for it by default."""
MAX_NAME_BYTES = 255
"""Longest name of a database or retention policy, as in InfluxDB 1.x; also the longest name of a directory."""
MAX_SHARD_GROUPS_PER_WRITE = 1_000
"""Shard groups one write request may create; a body with timestamps all over history is cut here with an error."""
RESTORES_PER_NODE = 4
"""Running shard copies, for each node that can receive any, up to which lost replicas are restored automatically."""
SMALL_RESTORE_BYTES = 16 << 20
"""Average size up to which ten times as many copies may be running: thousands of small shards would take hours."""
MAX_MOVES_PER_COMMAND = 1_000
"""Shard copies that one metadata command assigns; more are assigned by several commands."""

# --- node to node
MAX_INTERNAL_BODY_BYTES = 256 << 20
"""Largest body of a node-to-node request or answer."""
MAX_INTERNAL_BYTES_HELD = 512 << 20
"""Bodies of node-to-node requests that one node holds at once, two of the largest."""
MAX_UNSIGNED_BODY_BYTES = 1 << 20
"""Largest body that is read before its sender is authenticated. Only nodes of the first release need that, whose
signature covers the body; their larger bodies are accepted from addresses that have proved the secret."""
MAX_UNSIGNED_BYTES_HELD = 16 << 20
"""Bodies of unauthenticated senders that one node holds at once."""
MAX_HANDOFF_BYTES_HELD = 64 << 20
"""Hints that wait to be written to their queues; beyond it a hint is dropped, and its shard needs repair."""
MAX_HANDOFF_CORRUPT_BYTES = 64 << 20
"""Quarantined files of one node's hint queue, for examination; the oldest are deleted first, and all when hints of
their age expire. Repair restores their points."""
MAX_FILE_LISTINGS = 64
"""Shards that other nodes copy from one node at the same time: files that are being copied stay on the disk."""
FILE_LISTING_LEASE_S = 180.0
"""Lease on the files of a shard copy, renewed by each read: a receiver that fails starts the copy again."""
PEER_CONNECT_TIMEOUT_S = 1.0
"""A peer that does not accept within a second counts as unreachable, and the next replica is asked."""
MAX_PEER_CONNECTIONS = 32
"""Requests of one kind (control, reads, bulk) to one peer at a time, each with a connection; more wait."""
MAX_PEER_REQUESTS_WAITING = 1_000
"""Requests of one kind that wait for a connection to one peer; a further one fails at once: a write becomes a hint, a
read goes to the next replica."""
MAX_INVITATIONS = 100
"""Invitations that a node holds open: each ends after an hour, and a new machine needs one."""
MAX_PEER_POOLS = 2_000
"""Connection pools of one node, one for each peer and kind of request: six for each of three hundred nodes."""
PREAMBLE_TIMEOUT_S = 60.0
"""How long an accepted connection may stay silent before its first bytes; browsers pre-connect idle."""
MAX_SILENT_CONNECTIONS = 10_000
"""Accepted connections without a first byte; for a further one, and when file descriptors run short, the oldest
connection of the address that has most of them is closed."""

# --- users
MAX_CACHED_PASSWORD_CHECKS = 10_000
"""Cached password checks that succeeded, and as many that failed: a check takes 50 ms on purpose, and a client sends
its password with every request."""
MAX_REQUEST_PROFILES = 10
"""Requests of ``/debug/requests`` that run at the same time."""
MAX_REQUEST_SENDERS = 10_000
"""Users and addresses that one request of ``/debug/requests`` counts; further ones are not counted."""
MAX_COUNTED_NAMES = 1_000
"""Measurements, and senders, whose points ``dsdb top`` and the metrics count; of more, those with the most points."""
MAX_COUNTED_NAME_CHARS = 200
"""Characters by which these names differ: a measurement's name may have 64 KB."""
MAX_LOGINS_WAITING = 2_000
"""Passwords that wait for their check: all agents of a cluster log in again after a restart. One address gets at most
half of the free places, so that an address that guesses passwords leaves places for other clients."""
MAX_PASSWORDS_WAITING = 10
"""Waiting passwords for one name from one address: more are guesses, and answered 503."""
MAX_LOGIN_FORM_BYTES = 4 << 20
"""Largest form in which `/query` and `/sql` look for credentials: enough for a percent-encoded ASCII statement of
``MAX_QUERY_CHARS``. A larger form needs credentials in a header or in the URL."""
MAX_LOGIN_FORM_BYTES_HELD = 32 << 20
"""Total size of the forms over 64 KiB that one node holds for clients that are not authenticated yet; further forms are
rejected with 503."""
MAX_LOGGED_PATH_CHARS = 800
"""Characters of the URL of a write or a query in the access log."""
MAX_LOGGED_HEADER_CHARS = 150
"""Characters in the access log of any other URL, and of the user, referer, agent and id of a request: a client without
a user must not be able to fill the disk."""

# --- query text
MAX_QUERY_CHARS = 1 << 20
"""A longer query text is refused before it is parsed: people and clients write kilobytes, and the parser holds the
interpreter."""
MAX_QUERY_NESTING = 64
"""Nesting of parentheses, calls and subqueries; keeps recursive functions over the syntax tree far from the stack's
end."""
MAX_SHOWN_QUERY_CHARS = 4_096
"""Characters of a query in SHOW QUERIES and in the log of slow queries: there may be thousands of queries."""
MAX_SLOW_QUERIES = 50
"""Slow queries of the last hour that a node names, and remembers of each ten minutes."""
MAX_EXPRESSION_DEPTH = 200
"""Depth of one expression's tree (a chain of arithmetic counts once per operator), for the same reason."""
MAX_SELECT_FIELDS = 5_000
"""Fields and expressions that one SELECT names: each costs planning, and the time grows faster than their number."""
MAX_WILDCARD_TAGS = 3_000
"""Tag keys that wildcards of one SELECT cover: each has a value for every series, so that the answer for as many series
takes seconds and half a gigabyte."""
MAX_TYPE_COMBINATIONS = 32
"""Combinations of field types among the measurements of one SELECT: each is read separately and buffers a part of the
result."""
MAX_REGEX_CHARS = 65_536
"""Length of a regular expression: dashboards make alternatives of all values of a tag."""
MAX_REGEX_REPETITIONS = 1_000
"""Optional parts of a regular expression, repeated ones counted as often; compiling these takes ten milliseconds, and
four times as long for twice as many."""
MAX_REGEX_BYTES = 1 << 20
"""Memory of a compiled regular expression; RE2 refuses larger ones."""
MAX_STATEMENT_CACHE_BYTES = 8 << 20
"""Size of each of the three caches that spare repeated queries from parsing, planning and a schema request. Each holds
several hundred query shapes."""
MAX_CACHED_STATEMENT_CHARS = 2_000
"""Longer query texts, and those with longer bound parameters, are parsed each time: they rarely come twice."""

MAX_CATALOG_EXPRESSION = 256 << 10
"""Characters of one expression with functions of PostgreSQL, written for DuckDB: functions in functions would make it
grow without end."""

# --- queries
SMALL_QUERY_VALUES = 60_000
"""Values up to which the event loop itself answers a query from memory, without a thread: under a millisecond."""
SMALL_ANSWER_CELLS = 16_000
"""Values of an answer up to which the event loop itself encodes and writes it: one to three milliseconds."""
MAX_QUERY_BUCKETS = 1_000_000
"""GROUP BY time buckets in the range of one statement; also groups × buckets after fill, at 8 bytes a column each."""
MAX_TIME_RANGES = 1_000
"""Time ranges that one WHERE joins with OR: each is read by itself."""
MAX_QUERY_ROWS = 20_000_000
"""Rows one statement may hold in memory on one node, at about 50 bytes and more each; above it the query is refused."""
MAX_SQL_PUSHDOWN_GROUPS = 4_000_000
"""Partial aggregates that a node holds for one SQL aggregate pushdown. Above this, the statement reads the rows."""
MAX_COLUMN_TEXT_BYTES = 2 << 30
"""Distinct strings that a query holds in one column: Arrow counts their bytes with 32 bits."""
MAX_FORECAST_VALUES = 20_000
"""Values and forecasts of ``holt_winters``, all groups together: a fit is tried some thousand times on each of them."""
SLICE_ROWS = 131_072
"""Rows of an answer that are read at a time: a big answer is read, sent and freed in slices of about this size. A node
refuses a slice of more than twice as many, and the coordinator requests a shorter one."""
SLICE_VALUES = 2 << 20
"""Values of one slice of an answer; it has fewer rows where there are many columns."""
MAX_SLICE_BYTES = 64 << 20
"""Size of one slice of a result, or less under a small memory budget. A larger slice is read again in parts."""
MAX_SLICE_GROUPS = 1_024
"""Groups of GROUP BY tags that one request of a slice names: each is a term of a predicate."""
MIN_CURVE_POINTS = 4
"""Rows to which ``max_points`` thins a series at least: the first, the last, the smallest and the largest."""
MAX_CURVE_POINTS = 10_000
"""Rows to which it thins a series at most, more than a screen has pixels; a node holds up to sixteen times as many."""
MAX_CHUNK_ROWS = 1 << 20
"""Rows of a chunk; a greater ``chunk_size`` is reduced to this, because a chunk is put together in memory."""
CLIENT_STALL_TIMEOUT_S = 300.0
"""A client that reads nothing of its answer for so long is disconnected: the answer and its query hold memory."""
ENCODE_ROWS = 5_000
"""Rows of an answer that are encoded in one go, so that a big answer does not hold the interpreter for long."""
MAX_EXPLAINED_SHARDS = 100
"""Shards of a source that EXPLAIN names; it counts the rest."""
INTO_ROWS = 20_000
"""Points that SELECT INTO writes at a time: the next are made when these are stored."""
ENCODE_CELLS = 50_000
"""Values that are encoded in one go where each becomes a Python object for a moment, as for MessagePack."""
MAX_MSGPACK_ANSWER_BYTES = 64 << 20
"""One answer in MessagePack, which is in memory until it is complete, because its arrays begin with their lengths."""
MAX_MSGPACK_BYTES_HELD = 256 << 20
"""Answers in MessagePack that one node holds at once, four of the largest; a further one is refused with 503."""
MAX_REMOTE_READ_BYTES = 64 << 20
"""One answer to a remote read of Prometheus, some three million samples, which is in memory until it is complete."""
MAX_REMOTE_READ_BYTES_HELD = 256 << 20
"""The same of all that one node holds at once, four of the largest; a further one is refused with 503."""
MAX_RUNNING_QUERIES = 1_000
"""Queries that run or wait on one node. Further queries of stored points are rejected with status 503, so that a flood
cannot exhaust the memory. Administrative statements still run."""
MAX_ASYNC_QUERIES = 100
"""Requests with ``async=true`` that run on one node at once: no client waits for them, so nothing else limits them."""

# --- SQL
MAX_SQL_CONNECTIONS = 1_000
"""Sessions of PostgreSQL clients on one node, each with its own memory: programs that make charts open tens each. As
many others may be connected that have not logged in."""
MAX_SQL_MESSAGE_BYTES = 4 << 20
"""One message of such a client: a statement of ``MAX_QUERY_CHARS``, or its parameters."""
MAX_SQL_ROWS_HELD = 256 << 20
"""Rows of SQL statements that one node holds because their clients ask for something else before they take them."""
MAX_SQL_SETTINGS_CHARS = 64 << 10
"""The settings of one PostgreSQL session. They accompany every statement, and custom settings can have any value."""
MAX_SQL_OPEN_SCANS = 256
"""Large scans that one SQL statement has started and not finished. The daemon holds a slice of rows for each."""
MAX_SQL_ROW_BYTES = 64 << 20
"""One row of an SQL result, which the daemon has to hold in memory while it encodes the row."""
MAX_SQL_SPOOL_BYTES = 1 << 30
"""Result rows that one node buffers on disk for paused clients, so that their statements can free their slots."""
SQL_WORKER_BUFFER_BYTES = 128 << 20
"""Memory that an SQL worker may use beyond its share of ``max-memory``, for Arrow batches that DuckDB does not
count."""
MAX_SQL_SESSION_BYTES = 8 << 20
"""Prepared statements of one session, and as much for parameters: client libraries keep some hundred statements."""

# --- continuous queries and subscriptions
MAX_CONTINUOUS_QUERY_WINDOWS = 1_000
"""Windows of GROUP BY time that a continuous query catches up on in one run after a long pause."""
MAX_SUBSCRIPTION_BYTES_HELD = 64 << 20
"""Points in memory that wait for one destination of a subscription or are on their way to it; beyond it the oldest are
dropped and counted."""

# --- backup and restore
MAX_RESTORE_BODY_BYTES = 16 << 20
"""One request with points of a backup; ``dsdb restore`` sends a few megabytes at a time."""
MAX_RESTORE_METADATA_BYTES = 64 << 20
"""The metadata of a backup in one request: databases, policies, the types of fields, users."""
MAX_RESTORE_BYTES_HELD = 256 << 20
"""Bodies of restores that one node holds at the same time; above it a request is refused with 503 and repeated."""

# --- storage
MIN_MEMORY_BYTES = 192 << 20
"""Smallest memory budget of a node. An idle daemon needs about half of it."""
LATE_BATCH_NS = 3_600 * 10**9
"""Time a batch may take from its coordinator to a replica: far more than any time-out, or the error of synchronized
clocks. A tombstone is not purged earlier, because a batch that is older than the deletion may still arrive."""
PURGE_AFTER_NS = 600 * 10**9
"""Age of a deletion at which its rows are removed from files that no merge rewrites: deletions often come several at
once."""
MAX_TOMBSTONE_BYTES = 16 << 10
"""One tombstone of a shard, of which its condition is the largest part: a shard may keep very many."""
MAX_DELETED_RANGES = 50_000
"""Ranges of times that a DELETE with a condition on values may make; each is a deletion that its shards keep."""
MAX_SHARD_TOMBSTONES = 100_000
"""Tombstones that a shard keeps until no older write can arrive, in an hour or, in a cluster, in the lifetime of hints.
All are in memory: some 40 MB."""

# --- reports
MAX_RECENT_LOG_CHARS = 1 << 20
"""Last lines of the log that a node holds in memory for `dsdb report`: some thousand, without those of requests."""
MAX_REPORTED_FILES = 100_000
"""Files of a directory that a report counts, so that it ends soon on a slow disk, too."""

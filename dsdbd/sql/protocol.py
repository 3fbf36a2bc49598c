"""The messages between the daemon and an SQL worker process, and the socket that carries them.

The daemon sends ``Setup`` once and the worker responds with ``Ready``. For each statement the daemon then sends a
``Command``. The worker sends any number of requests, each of which gets one response, and ``Rows``, which get none. The
statement ends with the last ``Rows``, with ``Described`` or with ``Failed``. A message may have a binary payload.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterator, Sequence
from typing import Any, TypeAlias

import msgspec
import pyarrow as pa

from dsdbd.decoding import msgpack_decoder
from dsdbd.sql.catalog import SessionView
from dsdbd.sql.interface import Description, Dialect
from dsdbd.sql.literals.timestamps import Context
from dsdbd.sql.panels.panel import Panel

CHUNK_BYTES = 4 << 20
"""The target maximum size of the rows in one message between the daemon and a SQL worker.

It bounds the daemon's memory use per statement.
"""
_HEADER = struct.Struct("<QQ")


class _Message(msgspec.Struct, frozen=True, tag=True):
    pass


class InstanceLimits(msgspec.Struct, frozen=True):
    """The resource limits of one DuckDB instance. ``temp_bytes`` is 0 if it must not spill to disk."""

    memory_bytes: int
    threads: int
    temp_bytes: int


class FunctionsSource(msgspec.Struct, frozen=True):
    """One version of the user-defined functions file, ``[sql] functions-file``.

    ``problem`` holds the error if the file could not be read.
    """

    path: str
    code: bytes
    problem: str = ""


class Setup(_Message, frozen=True):
    """The message that configures a new SQL worker process.

    ``functions`` holds versions of the user-defined functions file; the worker uses the first version that loads.
    """

    limits: InstanceLimits
    temp_dir: str
    functions: tuple[FunctionsSource, ...]


class Ready(_Message, frozen=True):
    """The message that a worker sends when it has started.

    ``functions_problem`` is the load error of the newest functions file. ``sandbox_problem`` explains why the kernel
    does not restrict the worker's file access. Both are empty if there is no problem.
    """

    functions_problem: str
    sandbox_problem: str


class Client(msgspec.Struct, frozen=True):
    """The part of a client's session state (``SqlSession``) that is sent to a SQL worker process."""

    database: str
    user: str | None
    time_zone: str
    dialect: Dialect
    view: SessionView
    parameter_types: tuple[str, ...] = ()
    transaction_start_us: int = 0
    is_partitioned: bool = False
    """Whether the database has partitioned shard groups, so that ``ColumnUse`` can save requests to other nodes."""

    @property
    def literal_context(self) -> Context:
        """The session settings that affect how date and time literals are parsed."""
        return Context(self.time_zone, self.view.settings["DateStyle"], self.transaction_start_us)


class Run(_Message, frozen=True):
    """The daemon's command to a SQL worker to run a statement. ``parameters`` is encoded by ``parameter_codec``."""

    text: str
    client: Client
    parameters: Any
    literals: list[str] | None = None
    """The literals of the statement's shape, if the daemon would like to know whether the statement is a panel."""


class Describe(_Message, frozen=True):
    """The daemon's command to a SQL worker to report a statement's parameter types and columns without running it."""

    text: str
    client: Client


class ColumnUse(msgspec.Struct, frozen=True):
    """The only columns, other than ``time``, on which a statement's result depends.

    ``values`` holds the strings with which columns are compared. They only suggest the shards in which to look for the
    columns, and never restrict a scan.
    """

    names: frozenset[str]
    values: dict[str, list[str]]


class FindTables(_Message, frozen=True):
    """A SQL worker's request to the daemon to look up tables by name. The response is ``Tables``."""

    paths: list[tuple[str, ...]]
    use: ColumnUse | None = None
    """If set, the schema of a measurement may lack the columns that the statement does not use."""


class FoundTable(msgspec.Struct, frozen=True):
    """A table that the daemon found for a SQL worker: a measurement, or a system table if ``policy`` is empty.

    ``qualifiers`` lists the prefixes with which a column reference may qualify the table name. ``content`` is the
    encoded schema of a measurement, or the rows of a system table.
    """

    database: str
    policy: str
    name: str
    qualifiers: tuple[tuple[str, ...], ...]
    content: bytes
    may_be_downsampled: bool = False


class Tables(_Message, frozen=True):
    """The response to ``FindTables``: a table for each requested name, or None if it does not exist."""

    tables: list[FoundTable | None]


class ListCatalog(_Message, frozen=True):
    """A SQL worker's request for the databases, users and tables that the user may see. The response is ``Catalog``."""

    with_tables: bool


class Catalog(_Message, frozen=True):
    """The daemon's response to a SQL worker that lists the databases, users and tables that a user may see.

    ``system_tables`` is an Arrow IPC stream with a struct column for each system table. ``measurements`` has the
    encoded measurement schemas for each SQL schema of the session's database.
    """

    databases: list[str]
    users: list[str]
    system_tables: bytes = b""
    measurements: dict[str, bytes] = {}


class OpenScan(_Message, frozen=True):
    """A SQL worker's request to the daemon to start a scan for an encoded query plan.

    The response is the first ``Rows`` message of the scan.
    """

    scan: int
    plan: bytes


class ContinueScan(_Message, frozen=True):
    """A SQL worker's request to the daemon for the next ``Rows`` message of an open scan."""

    scan: int


class ReadAggregates(_Message, frozen=True):
    """A SQL worker's request for the partial aggregates of an encoded query plan. The response is ``Aggregates``."""

    plan: bytes


class Aggregates(_Message, frozen=True):
    """The daemon's response to a SQL worker's request for partial aggregates (``ReadAggregates``).

    The payload holds the encoded partial aggregates if ``has_result`` is true. Otherwise, the worker has to scan the
    rows instead.
    """

    has_result: bool


class ExplainScan(_Message, frozen=True):
    """A SQL worker's request to describe the shards that an encoded query plan reads. The response is ``Explained``."""

    plan: bytes


class Explained(_Message, frozen=True):
    """The response to ``ExplainScan``."""

    text: str


class RequestFailed(_Message, frozen=True):
    """Tells a worker that its request failed. The daemon keeps the error and reports it to the SQL client."""


class FoundPanel(msgspec.Struct, frozen=True):
    """The description of a statement that is a panel. It holds while the lookup of ``path`` returns ``table``."""

    panel: Panel
    path: tuple[str, ...]
    use: ColumnUse | None
    table: FoundTable


class Rows(_Message, frozen=True):
    """A chunk of scan or result rows, with an Arrow IPC stream as payload. ``warning`` is for the client."""

    is_last: bool
    warning: str = ""
    panel: FoundPanel | None = None


class Described(_Message, frozen=True):
    """The response to ``Describe``.

    The payload is an Arrow IPC stream. Its first ``parameter_count`` columns have the types of the parameters, and the
    remaining columns are the result columns.
    """

    parameter_count: int


class Failed(_Message, frozen=True):
    """The message with which a SQL worker tells the daemon that a statement failed.

    ``message``, ``kind`` and ``position`` are the fields of ``SqlError``. ``is_from_request`` is true if the cause is a
    failed request to the daemon (the last ``RequestFailed``). ``is_fatal`` is true if the worker must not be reused.
    ``traceback`` is set for an internal error.
    """

    message: str = ""
    kind: str = ""
    position: int = 0
    is_from_request: bool = False
    is_fatal: bool = False
    traceback: str = ""


Command: TypeAlias = Run | Describe
Request: TypeAlias = FindTables | ListCatalog | OpenScan | ContinueScan | ReadAggregates | ExplainScan
Response: TypeAlias = Tables | Catalog | Rows | Aggregates | Explained | RequestFailed
Message: TypeAlias = Setup | Ready | Command | Request | Response | Described | Failed
Frame: TypeAlias = tuple[Message, Any]
"""A message between the daemon and a SQL worker, together with its binary payload."""


class Channel:
    """One end of the socket between the daemon and a worker. Its methods block and raise OSError or EOFError."""

    def __init__(self, link: socket.socket, max_bytes: int | None = None) -> None:
        self._link = link
        self._max_bytes = max_bytes

    def send(self, message: Message, payload: Any = b"") -> None:
        """Send a message with an optional buffer."""
        encoded = msgspec.msgpack.encode(message)
        head = _HEADER.pack(len(encoded), len(payload)) + encoded
        # Send with one system call, so that the other process wakes only once. A signal can cause a partial send.
        sent = self._link.sendmsg([head, payload])
        for rest in (head[sent:], memoryview(payload)[max(sent - len(head), 0) :]):
            if rest:
                self._link.sendall(rest)

    def receive(self) -> Frame:
        """Return the next message and its payload."""
        message_bytes, payload_bytes = _HEADER.unpack(self._read(_HEADER.size))
        if self._max_bytes is not None and message_bytes + payload_bytes > self._max_bytes:
            raise OSError(f"a message of {message_bytes + payload_bytes} bytes is too large")
        message: Message = msgpack_decoder(Message).decode(self._read(message_bytes))
        return message, self._read(payload_bytes)

    def _read(self, size: int) -> bytearray:
        data = bytearray(size)
        left = memoryview(data)
        while left:
            # Use one system call for the whole buffer, because each call has to reacquire the GIL.
            count = self._link.recv_into(left, 0, socket.MSG_WAITALL)
            if not count:
                raise EOFError
            left = left[count:]
        return data


def encode_rows(schema: Any, batches: Sequence[Any] = ()) -> Any:
    """Return a buffer with the batches as an Arrow IPC stream."""
    sink = pa.BufferOutputStream()
    with pa.ipc.new_stream(sink, schema) as writer:
        for batch in batches:
            writer.write_batch(batch)
    return sink.getvalue()


def decode_rows(payload: Any) -> tuple[Any, list[Any]]:
    """Return the schema and the batches of an Arrow IPC stream, without copying them."""
    with pa.ipc.open_stream(pa.py_buffer(payload)) as reader:
        return reader.schema, list(reader)


def encode_description(description: Description) -> Frame:
    """Encode a statement description as a ``Described`` message and its payload."""
    fields = [*(pa.field("", kind) for kind in description.parameters), *description.schema]
    return Described(len(description.parameters)), encode_rows(pa.schema(fields))


def decode_description(message: Described, payload: Any) -> Description:
    """Decode a ``Described`` message and its payload into a statement description."""
    fields, count = list(decode_rows(payload)[0]), message.parameter_count
    return Description(tuple(field.type for field in fields[:count]), pa.schema(fields[count:]))


def batch_bytes(batch: Any) -> int:
    """Return the size of a batch without its dictionaries, which do not shrink when the batch is split."""
    return sum((column.indices if pa.types.is_dictionary(column.type) else column).nbytes for column in batch.columns)


def split_batch(batch: Any) -> Iterator[Any]:
    """Split a batch into slices that are at most ``CHUNK_BYTES`` in size or contain a single row."""
    if batch.num_rows <= 1 or batch_bytes(batch) <= CHUNK_BYTES:
        yield batch
    else:
        half = batch.num_rows // 2
        yield from split_batch(batch.slice(0, half))
        yield from split_batch(batch.slice(half))

"""The daemon as the model-based test runs it: ``dsdbd`` with lowered thresholds and a maintenance port.

The product has no test hooks. This module replaces constants while the storage modules are imported, so that default
arguments and derived constants see the new values. It also flushes and compacts on request, by calling the methods
that the background threads call on their own schedule. Its SQL workers are forked from a preloaded process, because
each restart needs a new worker.
"""

from __future__ import annotations

import importlib
import json
import os
import socket
import sys
import threading
import time
import traceback
from functools import partial
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from msgspec import structs

from tests.live.preloaded import start_sql_worker
from tests.model_based.thresholds import SETTINGS

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from types import ModuleType

    from dsdbd.storage import Store, StoreSettings

_LOWERED: dict[str, dict[str, int]] = json.loads(os.environ["MODEL_THRESHOLDS"])
_PACKAGE = "dsdbd.storage."


class _Namespace:
    """The namespace of a module that is being executed; assignments to lowered constants store the lower value."""

    def __init__(self, module: ModuleType, values: Mapping[str, int]) -> None:
        self._names, self._values = vars(module), values

    def __getitem__(self, name: str) -> object:
        return self._names[name]

    def __setitem__(self, name: str, value: object) -> None:
        self._names[name] = self._values.get(name, value)

    def __delitem__(self, name: str) -> None:
        del self._names[name]


class _LoweringLoader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        namespace = _Namespace(module, _LOWERED[self.name.removeprefix(_PACKAGE)])
        exec(self.get_code(self.name), vars(module), namespace)


class _LoweringFinder:
    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if not name.startswith(_PACKAGE) or name.removeprefix(_PACKAGE) not in _LOWERED:
            return None
        spec = PathFinder.find_spec(name, path, target)
        spec.loader = _LoweringLoader(name, spec.origin)
        return spec


def _maintain(store: Store, command: str) -> None:
    if command == "flush":
        store.flush()
        return
    for shard in store.shards():
        if command == "purge":
            shard.purge(time.time_ns())
        elif command == "expire":
            shard.expire_tombstones(time.time_ns())
        else:
            shard.merge(full=command == "full merge")


def _serve(listener: socket.socket, store: Store) -> None:
    """Run one command per connection, and respond with ``ok`` or the traceback."""
    while True:
        connection, _ = listener.accept()
        with connection, connection.makefile() as lines:
            try:
                _maintain(store, lines.readline().strip())
                connection.sendall(b"ok")
            except Exception:
                connection.sendall(traceback.format_exc().encode())


def main() -> int:
    """Run ``dsdbd``; the first argument is the maintenance port, and standard input is ``sql_worker_control``."""
    sys.modules["dsdbd.sql.execution.worker_process"].subprocess = SimpleNamespace(
        Popen=partial(start_sql_worker, socket.socket(fileno=os.dup(0))), DEVNULL=None
    )
    listener = socket.create_server(("127.0.0.1", int(sys.argv.pop(1))))
    startup = sys.modules["dsdbd.startup.storage"]
    store_class = startup.Store

    def create_store(*, settings: StoreSettings, **options: Any) -> Store:
        store = store_class(settings=structs.replace(settings, **_LOWERED[SETTINGS]), **options)
        threading.Thread(target=_serve, args=(listener, store), daemon=True).start()
        return store

    startup.Store = create_store
    return _program.main()


assert "dsdbd.storage" not in sys.modules, "the storage modules were imported before their thresholds could be lowered"
sys.meta_path.insert(0, _LoweringFinder)
for _module in ("dsdbd.node", "dsdbd.sql.execution.worker_process", "cryptography.x509", "encodings.idna"):
    importlib.import_module(_module)
_program = importlib.import_module("dsdbd.main")

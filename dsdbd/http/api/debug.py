"""The ``/debug`` endpoints.

As in InfluxDB 1.x, ``/debug/vars`` returns the node's statistics and ``/debug/requests`` counts requests per client.
``/debug/report`` provides diagnostics for `dsdb report`.
"""

from __future__ import annotations

import asyncio
import heapq
import sys
from typing import TYPE_CHECKING, Any

import msgspec
from aiohttp import web

from dsdbd.coordinator.metrics.node_metrics import memory_metrics
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.errors import RequestError
from dsdbd.http.server.client_disconnect import cancel_when_gone
from dsdbd.http.server.request_stats import Profile
from dsdbd.model.timestamps import format_rfc3339nano
from dsdbd.system.log.logs import RECENT

if TYPE_CHECKING:
    from dsdbd.cluster.statistics import StatisticsRow
    from dsdbd.config import Config
    from dsdbd.coordinator.services import Services
    from dsdbd.http.auth.request_authorizer import RequestAuthorizer
    from dsdbd.http.server.request_stats import RequestStats

_CONTENT_TYPE = {"Content-Type": "application/json; charset=utf-8"}
_DEFAULT_PROFILE_S = 10
_MAX_PROFILE_S = 6 * 3600


class DebugPages:
    """The monitoring endpoints, restricted to administrators because they reveal database and client names."""

    def __init__(self, services: Services, auth: RequestAuthorizer, stats: RequestStats) -> None:
        self._services = services
        self._auth = auth
        self._stats = stats
        self._siblings = services.node.siblings
        self._siblings.serve("memory", _memory)
        self._siblings.serve("configuration", self._configuration_files)
        self._siblings.serve("log", _recent_log)
        self._siblings.serve("requests", self._count_requests)

    def routes(self) -> list[web.RouteDef]:
        """Return the ``/debug`` routes."""
        return [
            web.get("/debug/vars", self._vars),
            web.get("/debug/requests", self._requests),
            web.get("/debug/report", self._report),
        ]

    async def _vars(self, request: web.Request) -> web.StreamResponse:
        """Return all of the node's statistics as JSON."""
        await self._auth.require_admin(request)
        node = self._services.node
        others = (await self._siblings.ask("memory", dict[str, Any])).values()
        memory = {name: value + sum(one[name] for one in others) for name, value in memory_metrics().items()}
        page: dict[str, Any] = {
            "system": {
                "currentTime": format_rfc3339nano(node.clock.now_ns()),
                "started": format_rfc3339nano(node.started_ns),
                "uptime": int(node.uptime_s),
            },
            "cmdline": sys.argv,
            "memstats": {**memory, "HeapInuse": memory["HeapAlloc"]},
        }
        for figures in await self._services.figures.gather_service():
            tags = {"bind": request.host, **figures.tags} if figures.name == "httpd" else figures.tags
            _add(page, figures._replace(tags=tags))
        return web.Response(body=msgspec.json.encode(page) + b"\n", headers=_CONTENT_TYPE)

    async def _report(self, request: web.Request) -> web.StreamResponse:
        """Return the diagnostic files for `dsdb report` that must be collected on this host, keyed by file name."""
        await self._auth.require_admin(request)
        others = (await self._siblings.ask("log", list[str])).values()
        lines = list(heapq.merge(RECENT.lines(), *others))  # Each line starts with its time.
        files = await asyncio.to_thread(_node_files, self._services.node.config, lines)
        files |= (await self._siblings.ask("configuration", dict[str, str])).get(1, {})
        return web.Response(body=msgspec.json.encode(files), headers=_CONTENT_TYPE)

    async def _requests(self, request: web.Request) -> web.StreamResponse:
        """Count writes and queries per user and address for the next ``seconds`` seconds, and return the counts."""
        await self._auth.require_admin(request)
        wait_s = _seconds(request.query.get("seconds", ""))
        cancelled = Cancellation()
        with self._stats.profile() as profile, cancel_when_gone(request, cancelled):
            others = await cancelled.guard(asyncio.ensure_future(self._requests_elsewhere(wait_s)))
        for sender, counts in others:
            profile[sender] = {name: count + profile.get(sender, {}).get(name, 0) for name, count in counts.items()}
        lines = [f"{_text(sender)}: {_text(profile[sender])}" for sender in sorted(profile)]
        body = "{\n" + ",\n".join(lines) + "\n}\n"
        return web.Response(text=body, headers={**_CONTENT_TYPE, "Connection": "close"})

    async def _configuration_files(self) -> dict[str, str]:
        """Return the report without the log. Only the first process has the configured addresses and directories."""
        config = self._services.node.config
        files = await asyncio.to_thread(_node_files, config, []) if config.host_process.is_first else {}
        return {name: text for name, text in files.items() if text}

    async def _count_requests(self, wait_s: int) -> Profile:
        with self._stats.profile() as profile:
            await asyncio.sleep(wait_s)
        return profile

    async def _requests_elsewhere(self, wait_s: int) -> list[tuple[str, dict[str, int]]]:
        """Wait for ``wait_s``, and return the requests that the service's other processes have counted meanwhile."""
        asking = self._siblings.ask("requests", Profile, wait_s, timeout_s=wait_s + _DEFAULT_PROFILE_S)
        answers, _ = await asyncio.gather(asking, asyncio.sleep(wait_s))
        return [item for answer in answers.values() for item in answer.items()]


async def _memory() -> object:
    return memory_metrics()


async def _recent_log() -> list[str]:
    return RECENT.lines()


def _node_files(config: Config, log: list[str]) -> dict[str, str]:
    # Imported lazily to keep startup fast.
    from dsdbd.diagnostics.node_files import node_files

    return node_files(config, log)


def _seconds(text: str) -> int:
    """Parse the ``seconds`` parameter of ``/debug/requests``. Raises RequestError if it is invalid."""
    if not text:
        return _DEFAULT_PROFILE_S
    if not (text.isascii() and text.removeprefix("-").isdigit() and len(text) < 18):
        raise RequestError(f'invalid value "{text}" for parameter "seconds": must be an integer')
    if int(text) > _MAX_PROFILE_S:
        raise RequestError(f"exceeded maximum interval time: {int(text)}s > 6h")
    return max(int(text), 0)


def _add(page: dict[str, Any], figures: StatisticsRow) -> None:
    """Add a row of statistics to the ``/debug/vars`` document ``page``.

    The key is the one that InfluxDB uses: the name of the statistics followed by identifying tag values.
    """
    tags = figures.tags
    key_parts = [tags["path"], tags["id"]] if {"path", "id"} <= tags.keys() else tags.values()
    page[":".join((figures.name, *key_parts))] = {
        "name": figures.name,
        "tags": tags or None,
        "values": figures.values,
    }


def _text(value: object) -> str:
    return msgspec.json.encode(value).decode()

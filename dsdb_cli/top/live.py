"""The interactive screen of `dsdb top`. A background thread polls the server, so that keys remain responsive."""

from __future__ import annotations

import queue
import threading
import time
from collections.abc import Callable

from prompt_toolkit.application import Application
from prompt_toolkit.application.current import get_app
from prompt_toolkit.filters import Condition
from prompt_toolkit.formatted_text import StyleAndTextTuples
from prompt_toolkit.key_binding import KeyBindings
from prompt_toolkit.key_binding.key_processor import KeyPressEvent
from prompt_toolkit.layout import Layout, Window
from prompt_toolkit.layout.controls import FormattedTextControl
from prompt_toolkit.output import ColorDepth

from dsdb_cli.errors import ShellError
from dsdb_cli.terminal import shown
from dsdb_cli.top.cells import Line
from dsdb_cli.top.cluster import Cluster, ClusterSource, RunningQuery
from dsdb_cli.top.screen import RED, SELECTED, TIME_FORMAT, Order, View, cut, is_same, screen_lines

_MESSAGE_DURATION_S = 6.0


class _Reader(threading.Thread):
    """A thread that polls the cluster status at a fixed interval, and kills queries on request."""

    def __init__(self, source: ClusterSource, interval_s: float, on_change: Callable[[], None]) -> None:
        """Create the polling thread, which calls ``on_change`` whenever it has a new status or message to show."""
        super().__init__(name="dsdb-top", daemon=True)  # exiting must not wait for a slow server
        self.cluster: Cluster | None = None
        self.read_at = ""
        """The time of day of the last successful poll."""
        self.error = ""
        """The error of the last poll, or an empty string if it succeeded."""
        self._outcome = ("", 0.0)
        self.is_paused = False
        self._source = source
        self._interval_s = interval_s
        self._on_change = on_change
        self._kills: queue.Queue[RunningQuery] = queue.Queue()

    @property
    def address(self) -> str:
        """The address of the node that is currently queried."""
        return self._source.address

    @property
    def outcome(self) -> str:
        """The message that reports the result of the user's last key press. It is cleared after a few seconds."""
        text, told_s = self._outcome
        return text if time.monotonic() - told_s < _MESSAGE_DURATION_S else ""

    @outcome.setter
    def outcome(self, text: str) -> None:
        self._outcome = (text, time.monotonic())

    def kill(self, running: RunningQuery) -> None:
        """Request that a query be killed, without waiting for the next poll."""
        self._kills.put(running)

    def run(self) -> None:
        """Poll the cluster until the process exits."""
        while True:
            if not self.is_paused:
                self._read()
            try:
                running = self._kills.get(timeout=self._interval_s)
            except queue.Empty:
                continue
            try:
                self.outcome = self._source.kill(running)
            except ShellError as error:
                self.outcome = error.message.partition("\n")[0]
            self._on_change()

    def _read(self) -> None:
        try:
            self.cluster = self._source.read()
            self.read_at, self.error = time.strftime(TIME_FORMAT), ""
        except ShellError as error:
            self.error = error.message.partition("\n")[0]
        self._on_change()


class LiveScreen:
    """The live screen, with the user's sort order and selected query."""

    def __init__(self, source: ClusterSource, interval_s: float, *, colours: bool) -> None:
        self._order = Order.ADDRESS
        self._selected: RunningQuery | None = None
        self._is_confirming = False
        """True while the user is being prompted to confirm killing the selected query."""
        control = FormattedTextControl(self._text, focusable=True, show_cursor=False)
        self._app: Application[None] = Application(
            layout=Layout(Window(control, wrap_lines=False)),
            key_bindings=self._keys(),
            full_screen=True,
            refresh_interval=1.0,  # redraw so that messages expire, even while paused
            color_depth=None if colours else ColorDepth.DEPTH_1_BIT,
        )
        self._reader = _Reader(source, interval_s, self._app.invalidate)

    def run(self) -> None:
        """Show the screen until the user quits."""
        self._app.run(pre_run=self._reader.start)

    # --- keys

    def _keys(self) -> KeyBindings:
        keys = KeyBindings()
        asks = Condition(lambda: self._is_confirming)

        def bind(action: Callable[[], None], *names: str, while_asking: bool = False) -> None:
            def handler(_: KeyPressEvent) -> None:
                self._reader.outcome = ""
                action()

            for name in names:
                keys.add(name, filter=asks if while_asking else ~asks)(handler)

        bind(lambda: self._app.exit(), "q", "Q")
        bind(self._sort, "s", "S")
        bind(self._pause, "p", "P", "space")
        bind(lambda: self._select(-1), "up")
        bind(lambda: self._select(1), "down")
        bind(self._prompt_kill, "k", "K", "delete")
        bind(self._confirm_kill, "y", "Y", while_asking=True)
        bind(self._cancel_kill, "<any>", while_asking=True)
        keys.add("c-c")(lambda event: event.app.exit())
        return keys

    def _sort(self) -> None:
        self._order = self._order.next()

    def _pause(self) -> None:
        self._reader.is_paused = not self._reader.is_paused

    def _select(self, step: int) -> None:
        queries = [] if self._reader.cluster is None else self._reader.cluster.queries()
        place = next((place for place, one in enumerate(queries) if is_same(one, self._selected)), None)
        if queries:
            self._selected = queries[0 if place is None else max(0, min(place + step, len(queries) - 1))]

    def _prompt_kill(self) -> None:
        queries = [] if self._reader.cluster is None else self._reader.cluster.queries()
        if self._selected is None:
            self._select(0)
        self._is_confirming = any(is_same(one, self._selected) for one in queries)
        if not self._is_confirming:
            self._reader.outcome = "the selected query has finished" if self._selected else "no queries are running"
            self._selected = None

    def _confirm_kill(self) -> None:
        self._is_confirming = False
        if self._selected is not None:
            self._reader.kill(self._selected)

    def _cancel_kill(self) -> None:
        self._is_confirming = False

    # --- the screen

    def _text(self) -> StyleAndTextTuples:
        size = get_app().output.get_size()
        reader = self._reader
        lines: list[Line] = []
        if reader.cluster is not None:
            view = View(reader.read_at, self._order, self._selected)
            lines = screen_lines(reader.cluster, view, size.columns, size.rows - 1)
        lines += [[]] * (size.rows - 1 - len(lines))
        lines.append(cut(self._last_line(), size.columns))
        text: StyleAndTextTuples = []
        for line in lines:
            text += [*line, ("", "\n")]
        return text[:-1]

    def _last_line(self) -> Line:
        """Return the status line: a confirmation prompt, an error or message, or the key help."""
        reader, selected = self._reader, self._selected
        if self._is_confirming and selected is not None:
            query, user = selected.query, selected.query.user or selected.query.address or "-"
            question = f"Kill query {query.qid} from {user} on {selected.host}? y/n "
            return [(SELECTED, shown(question)), ("", " " + shown(" ".join(query.text.split())))]
        if reader.error:
            return [(RED, reader.error)]
        if reader.cluster is None:
            return [("", f"connecting to {reader.address}")]
        if reader.outcome:
            return [(SELECTED, shown(reader.outcome))]
        pause = "PAUSED, p resume" if reader.is_paused else "p pause"
        return [("", f"q quit  s sort: {self._order.value}  up/down select  k kill query  {pause}  {reader.address}")]

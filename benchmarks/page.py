"""Measures the page in Chromium: its first view, a curve of a million points, and the cost of an open page.

    python -m benchmarks.page [--rounds 10] [--idle-s 60]

A real daemon on loopback, with 10,000 measurements beside the curve. Each first view has an empty cache. Prints a line
per figure.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import statistics
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks._cluster import cpu_s, print_line
from benchmarks._program import stop_servers_on_signal
from tests.helpers.browser import Browser
from tests.live.daemons import Daemon

if TYPE_CHECKING:
    from tests.helpers.browser import Page

_POINTS = 1_000_000
_BODY_POINTS = 100_000
_MEASUREMENTS = 10_000
_VIEWS = ("", "explore", "cluster", "now")
_SHOWN = """
new MutationObserver(() => {
  if (!window.shownMs && document.body?.innerText.includes("10,000")) requestAnimationFrame(() => {
    window.shownMs = performance.now();
  });
}).observe(document, {childList: true, subtree: true, characterData: true});
"""
"""Notes when the table of databases is painted, in milliseconds since the address was opened."""
_DRAW = """
(async () => {{
  const begin = performance.now();
  location.hash = {address};
  while (!/peaks kept/.test(document.querySelector(".facts")?.textContent)) await new Promise(requestAnimationFrame);
  await new Promise(requestAnimationFrame);
  return performance.now() - begin;
}})()
"""


def fill(daemon: Daemon) -> None:
    """Store the curve and the other measurements."""
    daemon.query("CREATE DATABASE home; CREATE DATABASE curve")
    lines = "\n".join(f"item_{number:05d} value={number}" for number in range(_MEASUREMENTS))
    assert daemon.write(lines, db="home").status == 204
    begin_s = int(time.time()) - _POINTS
    for first in range(begin_s, begin_s + _POINTS, _BODY_POINTS):
        seconds = range(first, first + _BODY_POINTS)
        lines = "\n".join(
            f"wave value={math.sin(second / 9000) + second % 97 / 970:.4f} {second}" for second in seconds
        )
        assert daemon.write(lines, db="curve", precision="s").status == 204


def first_view_ms(browser: Browser, daemon: Daemon) -> float:
    """From opening the address until the databases are there."""
    page = browser.new_page()
    page.command("Page.addScriptToEvaluateOnNewDocument", source=_SHOWN)
    page.open(daemon.url("/"))
    shown_ms = float(page.until("window.shownMs"))
    page.close()
    return shown_ms


def curve_ms(page: Page, number: int) -> float:
    """From the wish to see all points until their curve is drawn; ``number`` makes each query another one."""
    query = f"#explore?db=curve&last=30d&q=SELECT+value+FROM+wave+WHERE+$timeFilter+AND+value+>+-{number + 10}"
    page.js("location.hash = '#'")
    page.wait_text("10,000")
    return float(page.js(_DRAW.format(address=json.dumps(query))))


def share_percent(daemon: Daemon, idle_s: float) -> float:
    """Percent of a processor that the daemon uses."""
    time.sleep(3)
    before_s, began_s = cpu_s(daemon), time.monotonic()
    time.sleep(idle_s)
    return 100 * (cpu_s(daemon) - before_s) / (time.monotonic() - began_s)


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--idle-s", type=float, default=60.0)
    options = parser.parse_args()
    stop_servers_on_signal()
    print_line(f"initial load average: {os.getloadavg()[0]:.1f} on {os.cpu_count()} cores")
    browser = Browser()
    with tempfile.TemporaryDirectory() as name:
        daemon = Daemon(Path(name) / "node").start()
        try:
            fill(daemon)
            views = [first_view_ms(browser, daemon) for _ in range(options.rounds)]
            print_line(f"page load: median {statistics.median(views):.0f} ms, max {max(views):.0f} ms")
            page = browser.new_page()
            page.open(daemon.url("/"))
            curves = [curve_ms(page, number) for number in range(options.rounds)]
            print_line(
                f"chart of {_POINTS:,} points: first {curves[0]:.0f} ms, median {statistics.median(curves):.0f} ms"
            )
            page.open("about:blank")
            alone = share_percent(daemon, options.idle_s)
            for view in _VIEWS:
                page.open(daemon.url(f"/?{view}#{view}"))
                share = share_percent(daemon, options.idle_s)
                print_line(f"{view or 'start'} open: {share:.2f} % CPU, {alone:.2f} % without the web UI")
        finally:
            daemon.kill()
            browser.close()


if __name__ == "__main__":
    main()

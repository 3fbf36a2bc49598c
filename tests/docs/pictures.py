"""Makes the pictures of the page for the docs: ``python -m tests.docs.pictures``.

Three nodes are started, one of them is lost for a moment, and Chromium looks at them.
"""

from __future__ import annotations

import math
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

from tests.helpers.browser import Browser
from tests.live.daemons import Cluster

if TYPE_CHECKING:
    from tests.helpers.browser import Page

PICTURES = Path(__file__).parents[2] / "docs" / "pictures"
_DAY_S = 86_400
_STEP_S = 60


def _points(now_s: int) -> str:
    """The temperature and humidity of four rooms over a week."""
    rooms = {"kitchen": 21.0, "bedroom": 18.0, "office": 20.0, "greenhouse": 24.0}
    lines = []
    for second in range(now_s - 7 * _DAY_S, now_s, _STEP_S):
        sun = max(math.sin((second % _DAY_S / _DAY_S - 0.25) * 2 * math.pi), 0.0)
        for number, (room, usual) in enumerate(rooms.items()):
            wave = math.sin(second / (900 + 170 * number)) * 0.4 + math.sin(second / 7000 + number) * 0.8
            warm = usual + wave + sun * (9 if room == "greenhouse" else 2)
            lines.append(f"air,room={room} temperature={warm:.2f},humidity={60 - 2 * sun * number - wave:.1f} {second}")
    return "\n".join(lines)


def _take(page: Page, name: str) -> None:
    (PICTURES / f"{name}.webp").write_bytes(page.picture("webp"))
    print(f"docs/pictures/{name}.webp")


def main() -> None:
    """Make all pictures."""
    PICTURES.mkdir(exist_ok=True)
    browser = Browser()
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(Path(folder))
        try:
            first, *_, last = cluster.grow(3, monitored=True)
            first.query("CREATE DATABASE home WITH REPLICATION 2; CREATE DATABASE telegraf WITH REPLICATION 2")
            assert first.write(_points(int(time.time())), db="home", precision="s").status == 204
            page = browser.new_page(1200, 770)
            page.open(first.url("/#explore?db=home"))
            page.click_text("air")
            page.click("[title='Show the field temperature']")
            page.choose("[aria-label='Time range']", "7d")
            page.wait_text("all peaks kept")
            _take(page, "explore")
            last.kill()
            page.resize(1200, 900)
            page.js("location.hash = '#cluster'")
            page.wait_text("is unreachable")
            time.sleep(6)  # so that every part of the view has been renewed
            _take(page, "cluster")
        finally:
            cluster.close()
            browser.close()


if __name__ == "__main__":
    main()

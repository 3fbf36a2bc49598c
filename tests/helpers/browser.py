"""Drives a real Chromium through the DevTools protocol, as a user would: clicks, key presses and visible text."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

import aiohttp

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

PROGRAM = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
LOOPBACK_NAME = "dsdb.test"
"""A host name that the browser resolves to loopback but treats as remote: it sends no ``Sec-Fetch-*`` headers there."""
_COSTLY_FEATURES = (
    "BackForwardCache",
    "InitialWebUI",
    "PreloadTopChromeWebUI",
    "ProactivelySwapBrowsingInstance",
    "RenderDocument",
    "SpareRendererForSitePerProcess",
    "WebUIOmniboxAimPopup",
    "WebUIOmniboxFullPopup",
    "WebUIOmniboxPopup",
    "WebUIReloadButton",
)
"""Features that start additional renderers for each window or navigation. Chromium ignores unknown names."""
_FLAGS = (
    f"--host-resolver-rules=MAP {LOOPBACK_NAME} 127.0.0.1",
    f"--disable-features={','.join(_COSTLY_FEATURES)}",
    "--disable-site-isolation-trials",
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-default-apps",
    "--disable-extensions",
    "--disable-dev-shm-usage",
    "--hide-scrollbars",
    "--remote-debugging-port=0",
)
_TIMEOUT_S = 60.0
_LEFT = ("navigated or closed", "context was destroyed", "Cannot find context")
"""Chromium's error messages for a command that is interrupted by navigation."""
_KEYS = {"Enter": 13, "Escape": 27, "Tab": 9, "ArrowUp": 38, "ArrowDown": 40, "ArrowLeft": 37, "ArrowRight": 39}
_MODIFIERS = {"Alt": 1, "Control": 2, "Shift": 8}


class PageLeft(AssertionError):
    """The tab navigated to another page before a command finished."""


class Browser:
    """A Chromium process with an empty profile. ``new_page`` opens tabs that are isolated from each other."""

    def __init__(self) -> None:
        assert PROGRAM is not None, "there is no chromium"
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="browser", daemon=True)
        self._thread.start()
        self._profile = Path(tempfile.mkdtemp(prefix="browser-"))
        # Chromium refuses to start as root without this.
        as_root = ("--no-sandbox",) if os.geteuid() == 0 else ()
        arguments = [PROGRAM, *_FLAGS, *as_root, f"--user-data-dir={self._profile}", "about:blank"]
        self._process = subprocess.Popen(arguments, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self._answers: dict[int, asyncio.Future[Any]] = {}
        self._events: dict[str, Callable[[str, dict[str, Any]], None]] = {}
        self._last = 0
        self.run(self._connect())

    def run(self, work: Coroutine[Any, Any, Any]) -> Any:
        """Run a coroutine on the browser's thread and return its result."""
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(_TIMEOUT_S + 5)

    async def _connect(self) -> None:
        file = self._profile / "DevToolsActivePort"
        async with asyncio.timeout(_TIMEOUT_S):
            while not (file.exists() and len(lines := file.read_text().splitlines()) == 2):
                assert self._process.poll() is None, "chromium ended at once"
                await asyncio.sleep(0.02)
        self._session = aiohttp.ClientSession()
        self._socket = await self._session.ws_connect(f"http://127.0.0.1:{lines[0]}{lines[1]}", max_msg_size=0)
        self._reader = asyncio.create_task(self._read())

    async def _disconnect(self) -> None:
        await self._reader  # finishes when the process exits
        await self._socket.close()
        await self._session.close()

    async def _read(self) -> None:
        async for message in self._socket:
            event = json.loads(message.data)
            if "id" in event:
                answer = self._answers.pop(event["id"], None)
                if answer is not None and not answer.done():
                    answer.set_result(event)
            elif event.get("sessionId") in self._events:
                self._events[event["sessionId"]](event["method"], event["params"])

    async def call(self, method: str, session: str | None = None, **params: Any) -> Any:
        """Send a DevTools protocol command and return its result."""
        self._last += 1
        number = self._last
        answer = self._answers[number] = self._loop.create_future()
        command = {"id": number, "method": method, "params": params}
        await self._socket.send_json(command | ({"sessionId": session} if session else {}))
        async with asyncio.timeout(_TIMEOUT_S):
            event = await answer
        if "error" in event:
            left = any(words in event["error"]["message"] for words in _LEFT)
            raise (PageLeft if left else AssertionError)(f"{method}: {event['error']}")
        return event["result"]

    def new_page(self, width: int = 1280, height: int = 800) -> Page:
        """Open a tab with separate cookies and storage."""
        return Page(self, width, height)

    def listen(self, session: str, on_event: Callable[[str, dict[str, Any]], None]) -> None:
        """Pass a tab's events to ``on_event``."""
        self._events[session] = on_event

    def close(self) -> None:
        """Kill the process and remove its profile."""
        self._process.kill()
        self._process.wait()
        self.run(self._disconnect())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(5)
        self._loop.close()
        shutil.rmtree(self._profile, ignore_errors=True)


def _with_text(selector: str, text: str) -> str:
    """Return a JavaScript expression for the first matching element with exactly this text."""
    return (
        f"[...document.querySelectorAll({json.dumps(selector)})].find(e => e.innerText.trim() === {json.dumps(text)})"
    )


class Page:
    """A browser tab. ``problems`` collects exceptions, console errors and content security policy violations.

    Failed network requests are not collected: the web UI must report them to the user, and tests check that it does.
    """

    def __init__(self, browser: Browser, width: int, height: int) -> None:
        self._browser = browser
        self.problems: list[str] = []
        self._context = self._of_browser("Target.createBrowserContext")["browserContextId"]
        target = self._of_browser("Target.createTarget", url="about:blank", browserContextId=self._context)["targetId"]
        self._session = self._of_browser("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        browser.listen(self._session, self._on_event)
        for domain in ("Page", "Runtime", "Log"):
            self.command(f"{domain}.enable")
        # The web UI does not poll in a background tab, and a new tab may get the focus late.
        self.command("Emulation.setFocusEmulationEnabled", enabled=True)
        self.resize(width, height)

    def _of_browser(self, method: str, **params: Any) -> Any:
        return self._browser.run(self._browser.call(method, **params))

    def command(self, method: str, **params: Any) -> Any:
        """Send a DevTools protocol command to this tab."""
        return self._browser.run(self._browser.call(method, self._session, **params))

    def _on_event(self, method: str, params: dict[str, Any]) -> None:
        if method == "Runtime.exceptionThrown":
            details = params["exceptionDetails"]
            self.problems.append(details.get("exception", {}).get("description") or details["text"])
        elif method == "Log.entryAdded":
            entry = params["entry"]
            # Chromium may request a page's icon after the tab has left the page, and then blocks its own request.
            is_late_icon = entry.get("url") == "about:blank" and "/icon.svg" in entry["text"]
            if entry["level"] == "error" and entry["source"] != "network" and not is_late_icon:
                self.problems.append(f"{entry['text']} {entry.get('url', '')}")
        elif method == "Runtime.consoleAPICalled" and params["type"] == "error":
            self.problems.append(" ".join(str(one.get("value", one)) for one in params["args"]))

    def resize(self, width: int, height: int, *, dark: bool = False) -> None:
        """Set the window size in pixels and the preferred colour scheme."""
        self.command(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=width < 600
        )
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        self.command("Emulation.setEmulatedMedia", features=[scheme])

    def open(self, url: str) -> None:
        """Navigate to a URL and wait for the page to load."""
        self.command("Page.navigate", url=url)
        self.until("document.readyState === 'complete'", f"{url} is loaded")

    def js(self, expression: str) -> Any:
        """Evaluate an expression and return its value, awaiting it if it is a promise."""
        answer = self.command("Runtime.evaluate", expression=expression, awaitPromise=True, returnByValue=True)
        assert "exceptionDetails" not in answer, answer["exceptionDetails"]
        return answer["result"].get("value")

    def until(self, expression: str, what: str = "", timeout_s: float = 30.0) -> Any:
        """Wait until an expression is true, and return its value; True for an element."""
        deadline_s = time.monotonic() + timeout_s
        while True:
            with contextlib.suppress(PageLeft):
                value = self.js(
                    f"(() => {{ try {{ const v = {expression}; return v instanceof Node ? true : v; }}"
                    " catch { return null; } })()"
                )
                if value:
                    return value
            assert time.monotonic() < deadline_s, f"not within {timeout_s:g} s: {what or expression}\n{self.text()}"
            time.sleep(0.02)

    def text(self) -> str:
        """Return the visible text of the page."""
        return str(self.js("document.body.innerText"))

    def wait_text(self, text: str) -> None:
        """Wait until ``text`` is visible."""
        self.until(f"document.body.innerText.includes({json.dumps(text)})", f'"{text}" can be read')

    def _place(self, selector: str) -> tuple[float, float]:
        found = f"document.querySelector({json.dumps(selector)})"
        x, y = self.until(
            f"(() => {{ const e = {found}; if (!e.getClientRects().length) return null;"
            "e.scrollIntoView({block: 'center'}); const r = e.getBoundingClientRect();"
            "return [r.x + r.width / 2, r.y + r.height / 2]; })()",
            f"{selector} can be seen",
        )
        return x, y

    def click(self, selector: str) -> None:
        """Click the centre of an element as soon as it is visible."""
        x, y = self._place(selector)
        for kind in ("mousePressed", "mouseReleased"):
            self.mouse(kind, x, y)

    def click_text(self, text: str, selector: str = "button, a, summary, [role=treeitem]") -> None:
        """Click the first button or link with exactly this text."""
        found = _with_text(selector, text)
        self.until(found, f'a button "{text}"')
        self.js(
            f"(() => {{ const e = {found}; document.querySelectorAll('[data-found]')"
            ".forEach(o => delete o.dataset.found); e.dataset.found = ''; })()"
        )
        self.click("[data-found]")

    def press_button(self, text: str) -> None:
        """Activate a button with the keyboard, which works even if a refresh moves the button."""
        found = _with_text("button", text)
        self.until(f"({found}.focus(), document.activeElement === {found})", f'the button "{text}" has the focus')
        self.press("Enter")

    def choose(self, selector: str, value: str) -> None:
        """Select a value in a drop-down list."""
        found = f"document.querySelector({json.dumps(selector)})"
        self.until(found, f"{selector} is there")
        self.js(f"{found}.value = {json.dumps(value)}; {found}.dispatchEvent(new Event('change', {{bubbles: true}}))")

    def attach(self, selector: str, path: Path) -> None:
        """Choose a file in a file input."""
        found = f"document.querySelector({json.dumps(selector)})"
        self.until(found, f"{selector} is there")
        element = self.command("Runtime.evaluate", expression=found)["result"]["objectId"]
        self.command("DOM.setFileInputFiles", files=[str(path)], objectId=element)

    def mouse(self, kind: str, x: float, y: float) -> None:
        """Move, press or release the mouse at a point of the window."""
        pressed = 0 if kind == "mouseMoved" else 1
        self.command("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=pressed, buttons=1)

    def write(self, text: str) -> None:
        """Type ``text`` into the focused element."""
        self.command("Input.insertText", text=text)

    def press(self, keys: str) -> None:
        """Press a key or key combination, such as ``Enter``, ``Control+Enter`` or ``/``."""
        *held, key = keys.split("+") if len(keys) > 1 else [keys]
        modifiers = sum(_MODIFIERS[one] for one in held)
        code = _KEYS.get(key, ord(key.upper()) if len(key) == 1 else 0)
        text = {"Enter": "\r"}.get(key, key if len(key) == 1 else "")
        options = {"key": key, "code": key, "windowsVirtualKeyCode": code, "modifiers": modifiers}
        self.command("Input.dispatchKeyEvent", type="keyDown", **options, **({"text": text} if text else {}))
        self.command("Input.dispatchKeyEvent", type="keyUp", **options)

    def picture(self, form: str = "png") -> bytes:
        """Return a screenshot in ``png`` or ``webp`` format."""
        quality = {} if form == "png" else {"quality": 80}
        return base64.b64decode(self.command("Page.captureScreenshot", format=form, **quality)["data"])

    def close(self) -> None:
        """Close the tab and discard its cookies and storage."""
        self._of_browser("Target.disposeBrowserContext", browserContextId=self._context)

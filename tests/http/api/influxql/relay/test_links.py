"""Both ends of a relay link: every query gets one outcome, whichever side stops or fails."""

import asyncio
import functools

import msgspec
import pytest
import structlog.testing

from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.errors import Forbidden
from dsdbd.http.api.influxql.relay.answering import AnsweringLink
from dsdbd.http.api.influxql.relay.asking import AskingLink, NotAnswered
from dsdbd.http.server.client import CancelledWithClient
from tests.inprocess.cluster import run_simulated


class Browser(CancelledWithClient, eq=False):
    """A client connection that records what it receives, and waits for ``stalls`` after each block."""

    method: str = "GET"
    address: str = "somewhere"
    user: str = "ann"
    request_id: str = "r1"
    content_type: str = "text/csv"
    accepts_gzip: bool = True
    is_streaming: bool = False
    received: list = msgspec.field(default_factory=list)
    stalls: asyncio.Event | None = None

    def send(self, content_type, headers, body):
        return content_type, headers, body

    async def start(self, content_type, headers, *, gzip):
        self.is_streaming = True
        self.received.append((content_type, headers, gzip))

    async def write(self, block):
        self.received.append(block)
        if self.stalls is not None:
            await self.stalls.wait()

    async def finish(self):
        return "complete"

    def abort(self):
        self.received.append("reset")

    def resume_writing(self):
        pass


class Pipe(asyncio.Transport):
    """Delivers bytes in pieces of ``size``, unless it is holding them back."""

    def __init__(self, receiver, size):
        self.receiver, self.size = receiver, size
        self.waiting, self.total, self.holds, self.closing = b"", 0, False, False

    def is_closing(self):
        return self.closing

    def write(self, data):
        assert not self.closing
        self.waiting, self.total = self.waiting + data, self.total + len(data)
        asyncio.get_running_loop().call_soon(self.deliver)

    def deliver(self):
        while self.waiting and not self.holds:
            data, self.waiting = self.waiting[: self.size], self.waiting[self.size :]
            self.receiver.data_received(data)


class Link:
    def __init__(self, answer, size=1000):
        self.asking, self.answering = AskingLink(), AnsweringLink(answer)
        self.there, self.back = Pipe(self.answering, size), Pipe(self.asking, size)
        self.asking.connection_made(self.there)
        self.answering.connection_made(self.back)

    def ask(self, client=None, text="q", **options):
        return asyncio.create_task(self.asking.ask(client or Browser(), {"q": text}, "ann", 7, **options))


def on_simulated_clock(test):
    """Run a test with a time limit, and fail it if a callback raises an exception."""

    async def checked(**arguments):
        errors = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        await asyncio.wait_for(test(**arguments), 100)
        assert not errors

    return functools.wraps(test)(lambda **arguments: run_simulated(checked(**arguments)))


async def echo(client, request):
    client.send("text/plain", {"A": "b"}, request.form["q"].encode())


async def stream(client, request):
    await client.start("text/csv", {"A": "b"}, gzip=True)
    for block in (b"1", b"2"):
        await client.write(block)
    await client.finish()


def waiting(cancelled):
    """Return a query that runs until it is cancelled."""

    async def answer(client, request):
        with client.cancel_when_gone(cancelled):
            await cancelled.guard(asyncio.Future())

    return answer


@pytest.mark.parametrize("size", [1, 7, 1000])
@on_simulated_clock
async def test_concurrent_queries_get_their_own_responses_and_leave_the_link_idle(size):
    link = Link(echo, size)
    texts = ["a", "b" * 300, ""]
    found = await asyncio.gather(*(link.ask(text=text) for text in texts))
    assert found == [("text/plain", {"A": "b"}, text.encode()) for text in texts]
    sent = link.there.total
    await asyncio.sleep(2)
    assert (link.there.total, link.answering.running, link.asking.is_usable) == (sent, {}, True)


@on_simulated_clock
async def test_the_other_process_sees_the_client_and_finishes_its_work():
    seen = []

    async def answer(client, request):
        with client.cancel_when_gone(cancelled := Cancellation()):
            await (stream if request.is_v3 else echo)(client, request)
            await asyncio.sleep(0.01)
        seen.append((request.user, request.metadata_index, client.address, client.is_streaming, cancelled()))

    link, browser = Link(answer), Browser()
    await link.ask()
    assert await link.ask(browser, is_v3=True) == "complete"
    assert browser.received == [("text/csv", {"A": "b"}, True), b"1", b"2"]
    await asyncio.sleep(0.1)
    assert seen == [("ann", 7, "somewhere", is_streaming, False) for is_streaming in (False, True)]


@pytest.mark.parametrize(
    ("error", "starts", "expected"),
    [
        (Forbidden("no"), False, Forbidden),
        (ValueError(), False, NotAnswered),
        (ConnectionResetError(), False, NotAnswered),
        (Forbidden("no"), True, ConnectionResetError),
    ],
)
@on_simulated_clock
async def test_an_error_reaches_the_client_or_returns_the_query(error, starts, expected):
    async def answer(client, request):
        if starts:
            await client.start("text/csv", {}, gzip=False)
        raise error

    browser = Browser()
    with structlog.testing.capture_logs() as logged, pytest.raises(expected):
        await Link(answer).ask(browser)
    assert (browser.received[1:], len(logged)) == (["reset"] * starts, isinstance(error, ValueError))


@on_simulated_clock
async def test_a_query_that_cannot_be_encoded_is_not_relayed():
    with pytest.raises(NotAnswered):
        await Link(echo).ask(text="\ud800")


@pytest.mark.parametrize("gone", ["client", "process"])
@on_simulated_clock
async def test_a_long_query_runs_until_its_client_or_the_asking_process_is_gone(gone):
    link, browser = Link(waiting(cancelled := Cancellation())), Browser()
    asked = link.ask(browser)
    await asyncio.sleep(2)
    assert not asked.done() and not cancelled()
    assert link.there.total < 200, "there are few pings"
    browser.connection_lost() if gone == "client" else link.answering.connection_lost(None)
    with pytest.raises(ConnectionResetError):
        await asked
    await asyncio.sleep(0.01)
    assert cancelled() and not link.answering.running


@on_simulated_clock
async def test_a_stream_waits_for_its_client_and_stops_with_it():
    link, browser = Link(stream), Browser(stalls=asyncio.Event())
    asked = link.ask(browser)
    await asyncio.sleep(0.1)
    sent = link.back.total
    assert browser.received[1:] == [b"1"] and link.answering.running
    asked.cancel()
    await asyncio.sleep(0.01)
    assert not link.answering.running
    assert link.back.total - sent < len(msgspec.msgpack.encode(["Abandoned", 1])) + 5, "no further block is sent"


@on_simulated_clock
async def test_queries_are_taken_back_from_a_silent_process_until_it_responds():
    link = Link(echo)
    for _ in range(2):
        link.back.holds = True
        asked = [link.ask(), link.ask()]
        await asyncio.sleep(0.7)
        assert link.asking.is_usable and not asked[0].done()
        await asyncio.sleep(0.1)
        assert not link.asking.is_usable
        assert [type(one.exception()) for one in asked] == [NotAnswered] * 2
        link.back.holds = False
        link.back.deliver()
        assert link.asking.is_usable


@pytest.mark.parametrize("stalls", [False, True])
@on_simulated_clock
async def test_a_started_response_fails_only_after_a_long_silence(stalls):
    async def answer(client, request):
        await client.start("text/csv", {}, gzip=False)
        await client.write(b"1")
        await asyncio.sleep(60)

    link, browser = Link(answer), Browser(stalls=asyncio.Event() if stalls else None)
    asked = link.ask(browser)
    await asyncio.sleep(0.1)
    link.there.holds = True
    await asyncio.sleep(30.1)
    assert browser.received[1:] == [b"1"]
    await asyncio.sleep(0.1)
    assert browser.received[1:] == [b"1", "reset"]
    if stalls:
        browser.stalls.set()
    with pytest.raises(ConnectionResetError):
        await asyncio.wait_for(asked, 0.01)


@on_simulated_clock
async def test_queries_are_taken_back_at_once_from_a_process_that_has_exited():
    link = Link(waiting(Cancellation()))
    asked = link.ask()
    await asyncio.sleep(0.01)
    link.there.closing = True
    link.asking.connection_lost(None)
    with pytest.raises(NotAnswered):
        await asyncio.wait_for(asked, 0.01)
    assert not link.asking.is_usable


@on_simulated_clock
async def test_an_aborted_stream_is_cancelled_and_resets_its_client():
    async def answer(client, request):
        with client.cancel_when_gone(cancelled):
            await client.start("text/csv", {}, gzip=False)
            client.abort()

    cancelled, browser = Cancellation(), Browser()
    with pytest.raises(ConnectionResetError):
        await Link(answer).ask(browser)
    assert cancelled() and browser.received[1:] == ["reset"]

"""Latency and packet loss on a link are reported promptly, without false alarms, and clear after recovery."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from dsdbd.cluster.rpc.link_quality import (
    LATE_LEAST,
    LATE_S,
    LEAST_RESENT,
    LEAST_RESENT_SOON,
    WINDOW_S,
    LinkQuality,
    LinkReading,
)

LOOK_S = 0.5
SEEN_S, CLEARED_S = 2.0, 5.0


class Connection:
    """The kernel's statistics for a simulated TCP connection."""

    def __init__(self, number: int = 1, rtt_s: float = 0.0002) -> None:
        self.number, self.rtt_s, self.resent, self.sent = number, rtt_s, 0, 0

    def packet(self, rtt_s: float, resent: int = 0) -> None:
        self.rtt_s += (rtt_s - self.rtt_s) / 8
        self.sent += 1 + resent
        self.resent += resent

    def reading(self) -> LinkReading:
        return LinkReading(self.number, self.rtt_s, self.resent, self.sent)


def quiet(
    way: LinkQuality, connection: Connection, looks: int = 10, now_s: float = 100.0, rtt_s: float = 0.0002
) -> float:
    for _ in range(looks):
        connection.packet(rtt_s)
        now_s += LOOK_S
        way.look(now_s, [connection.reading()])
    return now_s


class Looker:
    """Probes a node like the failure detector: twice a second, and with a new connection if in doubt.

    ``busy_s`` is how long the peer's kernel delays an ACK while it waits for the application.
    """

    def __init__(self) -> None:
        self.way, self.connection, self.number = LinkQuality(), Connection(), 1

    def look(self, now_s: float, rtt_s: float, busy_s: float = 0.0) -> None:
        if self.way.is_doubtful:
            self.number += 1
            self.connection = Connection(self.number, rtt_s)
        else:
            self.connection.packet(rtt_s + busy_s)
        self.way.look(now_s, [self.connection.reading()])

    def quiet(self, now_s: float, looks: int) -> float:
        for _ in range(looks):
            now_s += LOOK_S
            self.look(now_s, 0.0002)
        return now_s


@given(st.lists(st.floats(0.0, 0.04), max_size=80))
def test_delayed_acks_are_not_reported_as_high_latency(busy_s: list[float]) -> None:
    looker, now_s = Looker(), 100.0
    for one_s in busy_s:
        now_s += LOOK_S
        looker.look(now_s, 0.0002, one_s)
        assert looker.way.problem() == ""


@given(st.floats(0.04, 1.0), st.floats(0.0, 0.25), st.integers(0, 40))
def test_high_latency_is_reported_and_cleared_in_time(delay_s: float, jitter: float, longer: int) -> None:
    looker = Looker()
    now_s = begun_s = looker.quiet(100.0, 10)
    number = 0
    now_s += LOOK_S
    while not looker.way.problem():
        number += 1
        looker.look(now_s, delay_s * (1 + (jitter if number % 2 else -jitter)))
        if not looker.way.problem():
            # Probe again at the next tick if in doubt, and otherwise at the regular interval.
            now_s += 0.2 if looker.way.is_doubtful else LOOK_S
        assert now_s - begun_s <= SEEN_S
    assert number <= 1 + LATE_LEAST and "high latency" in looker.way.problem()
    for number in range(longer):
        now_s += LOOK_S
        looker.look(now_s, delay_s * (1 + (jitter if number % 2 else -jitter)))
        assert looker.way.problem()
    mended_s = now_s
    while looker.way.problem():
        now_s = looker.quiet(now_s, 1)
    assert now_s - mended_s <= CLEARED_S and not looker.way.is_doubtful


def test_constant_high_latency_is_not_reported() -> None:
    looker, now_s = Looker(), 100.0
    looker.connection = Connection(1, 0.2)
    for rtt_s in [0.2] * 20 + [0.3] * 20:
        now_s += LOOK_S
        looker.look(now_s, rtt_s)
        assert looker.way.problem() == ""
    assert looker.way.usual_s > LATE_S


@given(st.lists(st.integers(0, 3), min_size=1, max_size=40))
def test_packet_loss_is_reported_and_cleared_in_time(resent: list[int]) -> None:
    way, connection, now_s = LinkQuality(), Connection(), 100.0
    for number, times in enumerate(resent):
        connection.packet(0.0002, resent=times)
        now_s += LOOK_S
        way.look(now_s, [connection.reading()])
        # The window includes the probes at both of its ends.
        late = resent[max(0, number - int(WINDOW_S / LOOK_S)) : number + 1]
        assert bool(way.problem()) == (sum(late) >= LEAST_RESENT)
    mended_s = now_s
    while way.problem():
        now_s = quiet(way, connection, 1, now_s)
    assert now_s - mended_s <= CLEARED_S


def test_low_packet_loss_rate_is_not_reported() -> None:
    way, pulse, busy = LinkQuality(), Connection(1), Connection(2)
    pulse.packet(0.0002)
    for _ in range(1000):
        busy.packet(0.0002)
    busy.packet(0.0002, resent=9)
    way.look(100.0, [pulse.reading()], [busy.reading()])
    assert way.lost == (9, 1011) and way.problem() == ""
    busy.packet(0.0002, resent=60)
    way.look(100.2, [pulse.reading()], [busy.reading()])
    assert "69 of the last 1072 packets were retransmitted" in way.problem()


@given(st.lists(st.tuples(st.integers(1, 40), st.integers(0, 8)), min_size=1, max_size=60))
def test_spurious_retransmissions_are_not_packet_loss(looks: list[tuple[int, int]]) -> None:
    way, now_s, resent, sent, needless = LinkQuality(), 100.0, 0, 0, 0
    for packets, again in looks:
        # The peer reports each duplicate packet one probe later.
        needless, resent, sent = resent, resent + again, sent + packets + again
        now_s += LOOK_S / 5
        way.look(now_s, [LinkReading(1, 0.0002, resent, sent, needless)])
        now_s += LOOK_S / 5
        way.look(now_s, [LinkReading(1, 0.0002, resent, sent, resent)])
        assert way.problem() == "" and way.lost[0] == 0
    way.look(now_s, [LinkReading(1, 0.0002, resent + sent, 2 * sent, resent)])
    assert (way.lost[0] > 0) and bool(way.problem()) == (sent >= LEAST_RESENT)


@given(st.integers(20, 2000), st.floats(0.08, 0.4))
def test_packet_loss_is_reported_in_time_regardless_of_earlier_traffic(packets: int, share: float) -> None:
    """``packets`` is the number of packets per sample, at ten samples a second, as on a busy node."""
    way, now_s, resent, sent = LinkQuality(), 100.0, 0, 0
    for _ in range(100):
        now_s, sent = now_s + 0.1, sent + packets
        way.look(now_s, [], [LinkReading(1, 0.0002, 0, sent)])
    begun_s, due = now_s, 0.0
    while not way.problem():
        due += packets * share
        resent, now_s, sent = int(due), now_s + 0.1, sent + packets
        way.look(now_s, [], [LinkReading(1, 0.0002, resent, sent)])
        assert now_s - begun_s <= 0.75 * SEEN_S
    assert resent >= LEAST_RESENT_SOON
    mended_s = now_s
    while way.problem():
        now_s, sent = now_s + 0.1, sent + packets
        way.look(now_s, [], [LinkReading(1, 0.0002, resent, sent)])
        assert now_s - mended_s <= 0.75 * CLEARED_S


def test_packets_of_closed_connection_are_not_counted_twice() -> None:
    way = LinkQuality()
    way.look(100.0, [LinkReading(1, 0.0002, 1, 10)])
    way.look(100.2, [LinkReading(1, 0.0002, 1, 20)])
    assert way.lost == (1, 20)
    # A new connection may reuse the ID of the closed connection.
    way.look(100.4, [LinkReading(1, 0.0002, 0, 3)])
    assert way.lost == (1, 23) and way.problem() == ""


def test_reset_discards_packet_loss_during_outage() -> None:
    way = LinkQuality()
    way.look(100.0, [LinkReading(1, 0.0002, 4, 5)])
    assert way.problem()
    way.reset()
    way.look(100.2, [LinkReading(2, 0.0002, 1, 4)])
    assert way.problem() == ""


def test_one_very_slow_connection_confirms_a_suspicion() -> None:
    looker = Looker()
    now_s = looker.quiet(100.0, 10)
    looker.look(now_s + LOOK_S, 0.3)
    assert looker.way.is_doubtful and looker.way.problem() == ""
    looker.look(now_s + 2 * LOOK_S, 0.3)
    assert "high latency: the round-trip time is 300 ms" in looker.way.problem()


def test_one_very_slow_connection_is_not_reported_without_a_suspicion() -> None:
    link = LinkQuality()
    now_s = quiet(link, Connection())
    link.look(now_s + LOOK_S, [Connection(2, 0.3).reading()])
    assert link.is_doubtful and link.problem() == ""

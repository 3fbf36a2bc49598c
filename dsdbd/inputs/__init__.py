"""Converts the data that agents send in protocols other than HTTP line protocol into points.

A **decoder** (``message.Decoder``) is a pure function that takes messages and returns a ``Parsed``. It never raises an
exception for a bad line, packet or message, but counts it in the result. ``rows`` and ``samples`` collect the decoded
points. Each protocol has its own package, which contains its decoder.

``intake`` stores the points of every protocol, including line protocol. ``listeners`` implements the dedicated ports:
the sockets, and the batchers that buffer incoming data until it is decoded and written, apply backpressure if the
protocol allows it, and keep statistics. ``http/api`` calls the same decoders for data that arrives on the HTTP port.
"""

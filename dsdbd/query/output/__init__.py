"""Encoders for query results: JSON, CSV and MessagePack identical to InfluxDB 1.x, and Arrow streams.

``documents`` streams a result incrementally as the client reads, and splits it into chunks. ``json_encoder`` and
``csv_encoder`` format thousands of rows and many series at a time: ``cells`` formats each column, and ``text_matrix``
joins fixed-width cells into lines. ``compiled_rows`` writes JSON rows in C++ if it is available. ``msgpack_encoder``
buffers a result up to a size limit until it is complete, because MessagePack arrays start with their length.

To add a format, add a document class with the methods of ``JsonDocument``, and list it in
``http/api/influxql/response_stream.py``.
"""

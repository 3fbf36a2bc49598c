"""Series inventories: tables with the tags and time bounds of the series of all measurements.

A series index covers one measurement, so a request without a measurement name would have to visit thousands of indexes.
An inventory (``table``) answers it with a few array operations. It only knows the first and last timestamp of each
series (``times``), so it tells which series certainly have points in a time range, and which ones require a scan.

An inventory adds up the series tables of a shard's ``parts``. That of loaded shards is updated by its readers, never by
writes (``live``, ``cache``). That of a cold shard is built from its files (``files``) and kept in its manifest
(``stored``, ``note``).
"""

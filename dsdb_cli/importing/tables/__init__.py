"""Imports tables: CSV as people, spreadsheets and InfluxDB write it (``csv``), and Parquet.

Each reader is a ``rows.Table``. ``table_source`` reads the whole table before it writes the first point, to resolve
local times (``times``) and to find rows that would overwrite each other (``overwrites``). Input that can be read in two
ways is rejected with the flag that resolves it, and every guess is reported.
"""

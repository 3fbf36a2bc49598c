"""Reads DSDB's own Parquet and CSV exports, using the recorded schema instead of inferring one.

``manifest`` defines the file that describes an exported database. ``parquet_file`` and ``csv_file`` each read one file
(``exported_file``), ``contents`` finds the files to import, and ``source`` converts them to statements and points.
"""

"""Reads the Parquet and CSV exports of DSDB exactly as they were written, without guessing.

``manifest`` defines the file that describes an exported database. ``parquet_file`` and ``csv_file`` each read one
file (``exported_file``), ``contents`` finds the files of an input, and ``source`` turns them into statements and
points.
"""

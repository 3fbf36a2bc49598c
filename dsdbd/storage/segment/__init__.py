"""Segments: immutable Parquet files that each hold rows of one measurement, sorted by series and time.

``writer`` writes a segment, ``reader`` exposes it as a block, and ``format`` defines its footer and column names (see
docs/format/segment.md). Each file also contains a run table, so its series can be listed without reading any rows.
``encodings`` chooses the Parquet encoding of each column, and ``parquet`` decodes the numeric ones.
``columns`` decodes columns by row group through the store-wide, size-limited ``column_cache``. A clean shutdown saves
the list of cached columns (``cache_snapshot``).

Nodes transfer whole files to each other, so the store writes the newest format that every node can read.
"""

"""`dsdb export`: writes the points of a cluster to files that other programs can read.

``catalog`` queries the databases, retention policies, shard groups and columns. ``ranges`` splits a measurement into
time ranges of one request each, and ``point_reader`` reads them as Arrow record batches. A target (``line_file``,
``parquet_files``, ``csv_files``) writes the batches, and ``exporter`` processes several ranges concurrently. The output
is written under a temporary name and renamed on completion (``target_path``). ``histograms`` adds derived buckets to
Parquet and CSV exports, and ``dsdb_cli.importing.exports`` reads these exports.
"""

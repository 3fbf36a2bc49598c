"""Backup destinations: a local directory or an S3-compatible bucket.

``backup_files`` defines the interface, so other modules need not distinguish between the two. ``local`` implements
directories. ``bucket`` uses Arrow's S3 file system, which is imported on demand, together with ``aws_settings`` and
``s3_errors``. Both implementations use ``leases`` to tell other hosts that a backup is being read.
"""

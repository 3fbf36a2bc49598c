"""Backup destinations: a local directory or an S3-compatible bucket.

``backup_files`` defines the interface, so no other module distinguishes the two kinds. ``local`` implements
directories. ``bucket`` uses Arrow's S3 file system, which is imported on demand, together with ``aws_settings`` and
``s3_errors``. Both implementations use ``leases`` to announce their readers to other hosts.
"""

"""Where backups are stored: a directory, or a bucket that speaks the protocol of S3.

``backup_files`` defines the interface of a destination, and no other module distinguishes the two kinds. ``local`` is a
directory. ``bucket`` uses Arrow's S3 file system, which is loaded only then, with ``aws_settings`` and ``s3_errors``.
Both announce their readers to other hosts with ``leases``.
"""

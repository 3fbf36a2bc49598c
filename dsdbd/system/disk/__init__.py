"""Disks and directories: crash-safe file operations, free space, and errors for unusable directories."""

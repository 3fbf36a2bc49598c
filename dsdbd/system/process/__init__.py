"""The current process and its children: resource limits, signals, output, and the service manager."""

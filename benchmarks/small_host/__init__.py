"""Benchmarks for a Raspberry Pi or a NAS: idle cost, wear of the device, and the size limit."""

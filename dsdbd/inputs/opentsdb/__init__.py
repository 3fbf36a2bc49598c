"""Decoders for OpenTSDB's telnet protocol and its ``/api/put`` bodies, which share one port."""

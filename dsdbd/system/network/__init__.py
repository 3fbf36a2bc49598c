"""The names, addresses and listening sockets of this host."""

"""The node that is installed on this host: its configuration file, service settings, account and password files."""

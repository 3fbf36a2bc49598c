"""The daemon's log: its format, its most recent lines, and the event names of earlier releases."""

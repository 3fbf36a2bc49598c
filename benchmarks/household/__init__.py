"""A benchmark with home automation data: many single-field series that span many weeks."""

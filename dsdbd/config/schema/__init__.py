"""The configuration schema: every setting with its section, key, kind, default, bounds and help text."""

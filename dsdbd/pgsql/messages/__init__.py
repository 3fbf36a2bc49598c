"""PostgreSQL protocol messages: ``reader`` and ``client`` decode input, and ``server`` encodes output. Pure."""

"""The statement forms whose aggregates or row limits can be evaluated by the shard owners."""

"""The steps of downsampling that shard owners perform. ``services.downsampling`` decides when they run."""

"""Downsampling: summarizes a shard's points, verifies the summaries, and tells which queries they answer exactly."""

"""The steps of automatic balancing that involve all nodes. ``services.placement.balancer`` decides when they run."""

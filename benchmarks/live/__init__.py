"""The live benchmark: dashboards refresh while agents write."""

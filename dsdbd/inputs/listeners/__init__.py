"""Dedicated ports for agents: ``service`` opens the configured listeners, and ``specs`` describes each protocol."""

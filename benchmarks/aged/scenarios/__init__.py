"""The scenarios, each of which defines a history, its measurements and their targets."""

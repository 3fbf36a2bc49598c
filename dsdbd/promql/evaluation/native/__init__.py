"""The operators and functions for values that include native histograms. Queries without them never get here."""

"""Load control: byte budgets for requests, rate limits, retry backoff and low-priority threads."""

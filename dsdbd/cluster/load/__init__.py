"""Load control: byte budgets for requests, rate limits, retry backoff, write priority and low-priority threads."""

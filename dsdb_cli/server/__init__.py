"""Server connections: connection flags, discovery of the local node, HTTP requests and retries."""

"""TLS support: certificates for client-facing listeners, and encrypted connections between nodes."""

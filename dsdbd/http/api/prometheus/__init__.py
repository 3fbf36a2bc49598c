"""The Prometheus remote storage API: ``remote_write`` stores samples, and ``remote_read`` returns them."""

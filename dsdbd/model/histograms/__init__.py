"""Native histograms, as the inputs write them and the query languages read them.

``messages`` declares Prometheus's protobuf messages. ``packing`` validates a histogram and converts it to and from the
string in the ``NATIVE`` marker field. ``classic`` derives classic histogram series, with ``sparse_buckets``.
``completion`` infers counts at other bounds.
"""

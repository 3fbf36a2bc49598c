"""OpenTelemetry's protocol for metrics (OTLP) over HTTP.

``protobuf_body`` and ``json_body`` parse a request, and ``points`` converts its data points to rows. The
``opentelemetry-proto`` classes are loaded on the first request, because most nodes never receive one.

A database with ``OTLP TRANSLATION PROMETHEUS`` uses ``translation`` instead of ``points`` and the following schema.

As in Telegraf's ``prometheus-v1`` schema, each metric becomes a measurement with the same name, and each data point
becomes one row::

    http.requests,method=GET,service.name=shop counter=1027
    cpu.temperature,host.name=web1 gauge=87.3
    http.duration,service.name=shop 0.1=33444,0.5=129389,1=133988,count=144320,sum=53423,min=0.001,max=7.5

The reasons for this schema, and its differences from Telegraf's, are:

- InfluxQL can do arithmetic only between fields of the same row. With histogram buckets as fields, the fraction of fast
  requests is ``non_negative_difference(last("0.5")) / non_negative_difference(last("count"))`` with ``GROUP BY time``.
  A field named after a bound counts all values up to that bound.
- The bucket bounds of exponential histograms change with the data, and would create new fields indefinitely. These
  buckets are merged up to the next power of two, which drops no values and creates at most a few dozen fields. A
  row has both bounds of each bucket, so that queries can add up series with different bounds (``sparse_buckets``).
  ``count`` serves as the bucket without an upper bound. ``__native__`` keeps the sender's resolution for PromQL.
- All fields are floats. An SDK may send 1 and 1.5 for the same metric as different types, but a field has only one
  type.
- Delta metrics have the tag ``temporality=delta``, because queries must sum them instead of taking differences.
- A data point's attributes override those of its scope and resource. With Telegraf's opposite order, data points that
  differ only in such an attribute would overwrite each other.
- Start times are omitted, because ``non_negative_difference`` detects counter resets. Exemplars (references to traces)
  are also omitted.

The marker fields of ``model.metric_storage`` hold what PromQL needs in addition: ``__histogram__`` distinguishes
histograms from summaries, ``__stale__`` is the only field of a data point with the flag ``NoRecordedValue``, and
``__nonfinite__FIELD`` replaces a field whose value is NaN or infinite. Metric names and attributes that line protocol
cannot express are escaped reversibly.
"""

"""Import of Prometheus TSDB blocks and OpenMetrics files directly into the bucket."""

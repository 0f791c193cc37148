"""Wire formats of metrics: Prometheus remote write and read, TSDB chunks, and native histograms as columns."""

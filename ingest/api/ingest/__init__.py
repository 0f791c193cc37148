"""``POST /ingest``, Pyroscope's older push endpoint, which the Go, Node and Java agents use."""

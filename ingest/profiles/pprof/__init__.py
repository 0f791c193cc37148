"""pprof as columns: decoding, validation, normalisation and encoding."""

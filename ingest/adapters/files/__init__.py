"""Large uploads: the limit on bytes in flight, and the subprocesses that parse profile files and debug information."""

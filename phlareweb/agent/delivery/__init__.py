"""Delivers profiles. A profiled process writes them to a local socket; the uploader process does all network I/O."""

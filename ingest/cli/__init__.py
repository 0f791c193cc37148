"""The ``phlare`` command. It is an HTTP client and imports nothing of the server."""

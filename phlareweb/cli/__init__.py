"""The ``phlare`` command. It is an HTTP client and imports no server code."""

"""Where an installation's code, data and running servers are on this machine. Uses only the standard library."""

"""What runs before a command: installing missing dependencies, and selecting the server that it applies to."""

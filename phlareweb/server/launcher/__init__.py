"""What runs before a command: selecting the server that it applies to."""

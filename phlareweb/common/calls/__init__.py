"""The measures of requests and tasks, and their rows in tables."""

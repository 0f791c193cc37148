"""``phlare attach``: profiles a running Python process from outside."""

"""Parsing and formatting of text that people write or read: numbers, units, YAML, URLs, tokens and chat messages."""

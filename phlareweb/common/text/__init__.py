"""Parses and formats the text that terminals, pages and messages have in common: numbers, units, URLs and tables."""

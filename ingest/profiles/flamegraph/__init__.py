"""Truncation and layout of flame graphs, and of the difference between two."""

"""Comparison of two sets of profiles: statistical significance, and the functions that caused a change."""

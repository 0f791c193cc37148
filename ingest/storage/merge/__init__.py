"""Merging blocks into larger ones that contain each profile or sample once."""

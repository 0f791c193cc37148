"""Detects releases, measures their calls, and judges each release against its predecessor."""

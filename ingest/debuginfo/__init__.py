"""Uploaded debug information, and symbolization of native code with it."""

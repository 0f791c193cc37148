"""Helpers for all HTTP endpoints: bounded request bodies, multipart forms, compression, JSON and error responses."""

"""Descriptions, bounds and consistency rules of the per-tenant limits."""

"""Truncation and layout of flame graphs and diff flame graphs."""

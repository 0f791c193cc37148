"""The self-contained HTML page of a flame graph."""

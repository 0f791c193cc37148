"""Series labels, profile types, selectors and relabelling."""

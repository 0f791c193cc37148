"""Roll-ups: small per-block summaries by function, flame graph and library, which outlive their blocks."""

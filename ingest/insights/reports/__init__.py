"""Weekly reports and comparison reports as documents, independent of the output format."""

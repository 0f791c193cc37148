"""The columnar model of a profile (symbols and a stack tree), and operations on it: merge, projection, truncation."""

"""The profile domain, without I/O: labels, formats, validation, stack trees, flame graphs, comparison and exports."""

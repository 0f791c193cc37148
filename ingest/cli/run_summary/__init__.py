"""What ``phlare run`` reports at exit. This runs in the uploader process, with only the standard library."""

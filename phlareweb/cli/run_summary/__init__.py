"""What ``phlare run`` reports at exit and ``phlare show`` prints, with only the standard library."""

"""The profiler of ``phlare attach``, which samples a running Python process from outside."""

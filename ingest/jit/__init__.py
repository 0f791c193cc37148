"""Support for numba kernels: decorators, the content-addressed compilation cache, and warm-up."""

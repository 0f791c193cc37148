"""Format detection and conversion of other profilers' output to pprof."""

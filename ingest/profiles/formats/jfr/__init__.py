"""Parser of Java Flight Recorder files, and their conversion to pprof."""

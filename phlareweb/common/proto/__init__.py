"""The generated messages of pprof and of a push."""

"""Output formats of a merged profile: pprof, speedscope, collapsed stacks, SVG, HTML, Parquet and others."""

"""Immutable Parquet blocks of profiles: writer, reader, metadata and upload."""

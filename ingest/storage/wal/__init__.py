"""The write-ahead log: segments, replay and checkpoints."""

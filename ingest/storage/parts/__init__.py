"""What heads and blocks have in common: the ``Part`` interface, series indexes, deletions and sums over samples."""

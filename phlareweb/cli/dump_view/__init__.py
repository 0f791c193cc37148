"""Collects, explains and words what programs are doing right now, for ``phlare dump`` and after Ctrl-C."""

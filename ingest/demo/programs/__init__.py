"""The programs from which the demo's profiles were recorded."""

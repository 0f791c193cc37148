"""The pure-Python recorder, for interpreters and hosts on which the C extension is missing or cannot run."""

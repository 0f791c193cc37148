"""Splits the duration of a call by line of code, for the server and for the summary of ``phlare run``.

The summary runs without the server's packages, so these modules need only the standard library.
"""

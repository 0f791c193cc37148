"""Execution of read requests over heads and blocks. Ingesters and block workers run the same code."""

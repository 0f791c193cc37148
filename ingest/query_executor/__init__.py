"""Executes read requests on heads and blocks. Ingesters and block workers share this code."""

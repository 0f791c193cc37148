"""Simulated weeks of a fleet, for the error rates of the check for work that stops succeeding."""

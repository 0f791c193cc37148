"""Reads the calls of a service together with their durations, failures and costs."""

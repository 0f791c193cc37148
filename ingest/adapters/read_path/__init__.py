"""Transport of queries between queriers, ingesters and block workers: queues, fair scheduling, cancellation and
progress.
"""

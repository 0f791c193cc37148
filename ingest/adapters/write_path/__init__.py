"""Transport of pushes from distributors to ingesters over Redis: queues, acks, shared rate limits and the push
inbox.
"""

"""The write path before the ingesters: validation, rate and series limits, placement, batching and quorum acks."""

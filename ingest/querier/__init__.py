"""The read path: fan-out to ingesters and block workers, deduplication of replicas, roll-ups and result assembly."""

"""The binary record in which a profile is sent to ingesters and stored in the WAL, and the acks for it."""

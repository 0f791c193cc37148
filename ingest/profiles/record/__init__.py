"""The binary record format for sending profiles to ingesters and storing them in the WAL, and the ingesters' acks."""

"""The ring and the processes in it: membership, placement, ingester status, operator commands and health probes."""

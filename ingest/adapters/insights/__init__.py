"""The tables of findings, incidents, destinations, verdicts and reports, and the outboxes of their messages."""

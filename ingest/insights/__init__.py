"""What the profiles say about a user's services: calls, releases, findings, incidents and reports."""

"""The head: a tenant's recent profiles in memory."""

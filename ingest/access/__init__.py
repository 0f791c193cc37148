"""Framework-independent access control: API tokens, roles, scopes, and rate limiting of failed sign-ins."""

"""Access control without a framework: API tokens, roles, scopes, and the limit on failed sign-ins."""

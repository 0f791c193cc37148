"""The Django admin: tenants and limits, tokens, users, rules, deletions, blocks and the audit log."""

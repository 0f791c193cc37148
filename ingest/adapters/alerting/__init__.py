"""Storage and delivery for rules, alerts, findings and reports: their tables, webhooks, and the Alertmanager
processes.
"""

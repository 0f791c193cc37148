"""Rules, their notifications, and the tenants' Alertmanagers."""

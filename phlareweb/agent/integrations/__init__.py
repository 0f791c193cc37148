"""Hooks into servers, frameworks, task queues, template engines and database libraries."""

"""The demo: recorded profiles of a small shop, and the schedule on which they are pushed."""

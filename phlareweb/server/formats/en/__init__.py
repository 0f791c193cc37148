"""Date and time formats for the English locale."""

"""Django's locale format modules."""

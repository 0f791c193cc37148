"""The composition root: builds each process's objects from the settings, once, on first use."""

"""The folder that ``phlare run`` puts on ``PYTHONPATH`` to start the profiler in each Python process."""

"""How queries share a process: fair scheduling, cancellation, and the accounting of CPU time and memory."""

"""How requests share a process: fair scheduling, cancellation, and the accounting and limits of CPU time and memory."""

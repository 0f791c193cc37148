"""What is known about the JFR recordings of the corpus."""

from __future__ import annotations

TICKS_PER_SECOND = 2799998547

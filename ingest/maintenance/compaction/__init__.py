"""Planning and execution of compaction jobs, and creation of roll-ups. The merge itself is in
:mod:`ingest.storage.merge`.
"""

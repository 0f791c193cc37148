"""Jobs on the blocks in the bucket: compaction, retention, verification, backups and imports."""

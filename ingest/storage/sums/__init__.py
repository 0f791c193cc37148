"""Sum blocks: the hourly sums of a day's profiles, in the format of a block. See ``docs/sums.md``."""

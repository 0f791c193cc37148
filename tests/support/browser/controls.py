"""Accessible names of the pages' controls. Tests find a control by its role and its name."""

from __future__ import annotations

# On several pages.
RETRY, CANCEL, REFRESH, APPLY = "Try again", "Cancel", "Refresh", "Apply"
SIGN_IN, SIGN_OUT = "Sign in", "Sign out"
TABLE, SEARCH = "Table", "Search"
SWAP, UNDO = "Swap A and B", "Undo"
FROM, TO = "From", "To"

# Explore.
TIME_RANGE, LAST_15_MINUTES = "Time range", "Last 15 minutes"
CALL_TREE, HIDE_PYTHON = "Call tree", "Python internals"
ALL_PROFILES, ALL_FRAMES = "Show all profiles", "All"

# The function panel.
OPEN_FUNCTION, CLOSE_FUNCTION = "Source, callers and callees", "Close the function panel"
WHERE_ELSE = "Where else does it run?"

# Diff.
PREVIOUS_PERIOD, DAY_EARLIER, HALVES = "Previous period", "24 h ago", "First vs second half"
OVERLAY, SIDE_BY_SIDE, NEW_ONLY, TOTAL_B = "Overlay", "Side by side", "New", "Total B"
PERCENT, ABSOLUTE = "Percent", "Absolute"
COMPARE, COMPARE_LABELS, COMPARE_VALUES = "Compare", "Compare two label values", "Compare values"
USE_LABELS_OF_B = "Use the labels of B"

# Upload.
SAVE_FILE, SAVE, SERVICE_NAME = "Save…", "Save", "Service name"

# Get started.
CREATE_TOKEN, SEND_DEMO, OPEN_FLAME_GRAPH = "Create token", "Send a demo profile", "Open the flame graph"

# Inbox and status.
AUTO_REFRESH, MORE, SHOW_DEFAULTS = "Refresh every 5 s", "More", "Show defaults"

# Ring.
FLUSH, READ_ONLY, READ_WRITE, FORGET = "Flush", "Read-only", "Read-write", "Forget"
SHUT_DOWN, RESTART = "Shut down", "Restart"
PREPARE_SHUTDOWN, CLEAR_SHUTDOWN = "Prepare shutdown", "Clear prepared shutdown"
BY_ZONE, SHOW_TOKENS, SERIES, CLEAR = "Group by zone", "Show tokens", "Series", "Clear"

# Admin.
PREVIEW, PREVIEW_RETENTION, TEST, TEST_RULES = "Preview", "Preview retention", "Test", "Test relabelling rules"
CONFIRM, TOGGLE_SIDEBAR = "Confirm", "Toggle sidebar"

"""ISO 8601 date and time formats for the admin's lists and forms."""

DATE_FORMAT = "Y-m-d"
DATETIME_FORMAT = "Y-m-d H:i:s"

"""The model of calls: requests and runs of tasks.

``measures`` is the table of what is measured per call. :class:`~phlareweb.common.calls.summary.CallSummary` holds the
measures of some calls as numbers, and :class:`~ingest.insights.calls.totals.CallTotals` as arrays.
:class:`~ingest.insights.calls.reader.CallReader` reads both, for pages, reports, findings, verdicts and APIs.
``measures``, ``summary`` and ``rows`` need only the standard library, because ``phlare`` uses them too.
"""

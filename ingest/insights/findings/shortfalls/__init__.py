"""Asks of every route, task, script and destination: is as much work succeeding as there is reason to expect?

``counts`` reads what has happened, ``expectations`` pairs each work's successes with the evidence for what they should
be, and ``comparison`` finds the onset of a difference. ``screening`` looks for a harmless explanation, with the help of
``lost_successes`` and ``earlier_days``, and ``tracking`` follows a shortfall to its end. A job's expectation is not a
count but a time, see ``jobs``.
"""

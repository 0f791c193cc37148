"""Turns findings into incidents: one per cause, with a start, an end and messages about both.

``symptoms`` splits findings by route, ``diagnosis`` reads what each route waits for, ``grouping`` traces symptoms to
their culprits, and ``tracking`` follows the groups over time. Only ``diagnosis`` and ``recovery`` run queries.
"""

"""Turns findings into incidents: one per cause, with a start, an end and two messages.

``symptoms`` splits findings by route, ``diagnosis`` reads what each route waits for, ``grouping`` traces symptoms to
their culprits, and ``tracking`` follows the groups over time. Only ``diagnosis`` runs queries.
"""

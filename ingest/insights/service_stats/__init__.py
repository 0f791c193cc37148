"""The figures of the home, service and endpoint pages.

``activity`` finds when services and their releases ran, ``services`` summarizes them, and ``timelines`` charts them.
``stack_costs`` charges stacks to lines of application code, ``breakdown`` splits a call's duration among those lines,
and ``line_table`` builds the rows and pairs them with a baseline. ``line_queries`` reads the profiles for these tables.
"""

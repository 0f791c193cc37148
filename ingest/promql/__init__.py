"""A PromQL engine that evaluates all steps of a query at once over columns, for any source of series."""

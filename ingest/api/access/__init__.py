"""Authentication and tenant resolution of requests, for every transport."""

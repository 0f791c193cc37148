"""gRPC and gRPC-Web transports for the methods in :mod:`ingest.api.services`."""

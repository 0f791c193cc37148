"""OTLP endpoints for profiles and metrics, over HTTP and gRPC."""

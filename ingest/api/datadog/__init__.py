"""The intake endpoint of Datadog's profilers."""

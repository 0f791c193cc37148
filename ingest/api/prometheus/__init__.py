"""The Prometheus and Mimir APIs: PromQL, remote write and read, cardinality, rules and Alertmanager."""

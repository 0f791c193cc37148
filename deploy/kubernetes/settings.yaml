# Shared by all processes. A change takes effect on restart; upgrade.sh restarts all of them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: settings
data:
  # A new installation requires credentials. With "0", every pod that reaches it can read and change all data.
  # PHLARE_ACCESS_ENABLED: "1"
  PHLARE_RING_NAME: ingesters
  PHLARE_REPLICATION_FACTOR: "3"
  PHLARE_RING_ZONE_AWARENESS_ENABLED: "1"
  PHLARE_RING_HEARTBEAT_PERIOD_SECONDS: 5s
  PHLARE_RING_HEARTBEAT_TIMEOUT_SECONDS: 1m
  PHLARE_S3_BUCKET: profiles
  PHLARE_S3_REGION: us-east-1
  # terminationGracePeriodSeconds of the ingesters is 15 s more.
  PHLARE_LEAVE_TIMEOUT_SECONDS: 1m
  PHLARE_PAYLOAD_KEEP_SECONDS: 10m
  PHLARE_LOG_FORMAT: json
  # Webhooks that tenants' admins add may not call internal addresses.
  PHLARE_RECEIVER_FORBIDDEN_NETWORKS: private
  # /metrics and the probes of ingesters, workers and beat.
  PHLARE_METRICS_BIND: 0.0.0.0
  PHLARE_METRICS_PORT: "4050"

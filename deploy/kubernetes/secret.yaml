# A template: set the values in an overlay, or omit this file and create the Secret with your secret manager.
# No process starts with this key, and these tokens are not accepted. Make your own with: openssl rand -hex 32
apiVersion: v1
kind: Secret
metadata:
  name: secrets
  # upgrade.sh does not apply objects with this label.
  labels: {app: secrets}
stringData:
  PHLARE_SECRET_KEY: change-me
  PHLARE_ADMIN_TOKEN: change-me
  PHLARE_METRICS_TOKEN: change-me-too
  # The same password in both. With the user name, clients can also connect to a Redis that has no password yet.
  REDIS_PASSWORD: change-me
  PHLARE_REDIS_URL: redis://default:change-me@redis:6379/0
  PHLARE_DATABASE_URL: postgresql://phlare:change-me@postgres.example:5432/phlare
  PHLARE_S3_ACCESS_KEY_ID: change-me
  PHLARE_S3_SECRET_ACCESS_KEY: change-me

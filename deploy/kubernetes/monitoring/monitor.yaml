# Every pod has its own metrics, so each one is scraped separately.
apiVersion: v1
kind: Service
metadata:
  name: metrics
  namespace: phlareweb
  labels: {app: metrics}
spec:
  clusterIP: None
  # An ingester is not ready during WAL replay, but its metrics report the progress.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/part-of: phlareweb}
  # Each pod has one of the two ports; Redis and the migration have neither.
  ports:
    - {port: 4040, targetPort: http, name: http}
    - {port: 4050, targetPort: metrics, name: metrics}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: phlareweb
  namespace: phlareweb
spec:
  selector: {matchLabels: {app: metrics}}
  podTargetLabels: [app, zone]
  endpoints:
    - {port: http, interval: 15s, authorization: {credentials: {name: secrets, key: PHLARE_METRICS_TOKEN}}}
    - {port: metrics, interval: 15s, authorization: {credentials: {name: secrets, key: PHLARE_METRICS_TOKEN}}}

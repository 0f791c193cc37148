# Every pod has metrics of its own, so each is read by itself.
apiVersion: v1
kind: Service
metadata:
  name: metrics
  namespace: phlareweb
  labels: {app: metrics}
spec:
  clusterIP: None
  # An ingester that replays its log is not ready, and says how far it is.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/part-of: phlareweb}
  # A pod has one of the two; Redis and the migration have none.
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

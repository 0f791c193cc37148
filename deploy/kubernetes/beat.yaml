# Run exactly one per cluster. A second one would only schedule periodic tasks twice, which is harmless.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: beat
  labels: {app: beat}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {app: beat}}
  template:
    metadata: {labels: {app: beat}}
    spec:
      terminationGracePeriodSeconds: 10
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: beat
          image: phlareweb
          command: [python, -m, phlareweb.celery_main, beat, --pidfile=]
          envFrom: [{configMapRef: {name: settings}}, {secretRef: {name: secrets}}]
          env: [{name: PHLARE_ROLE, value: beat}]
          ports: [{containerPort: 4050, name: metrics}]
          readinessProbe: {httpGet: {path: /ready, port: metrics}, periodSeconds: 10, timeoutSeconds: 5}
          startupProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 60}
          # Fails if the main loop is stuck while Redis is reachable. After a Redis outage it reconnects within a
          # minute.
          livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 20, timeoutSeconds: 10, failureThreshold: 6}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 256Mi}}

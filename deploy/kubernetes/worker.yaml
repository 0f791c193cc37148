apiVersion: apps/v1
kind: Deployment
metadata:
  name: worker
  labels: {app: worker}
spec:
  replicas: 2
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001,
        seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: worker
          image: phlareweb
          command: [python, -m, phlareweb.celery_main, worker, -n, worker@%h, -Q, "phlare.general,phlare.blocks",
            -P, threads, -c, "2", --without-gossip, --without-mingle, --without-heartbeat]
          envFrom: [{configMapRef: {name: settings}}, {secretRef: {name: secrets}}]
          env: [{name: PHLARE_ROLE, value: worker}]
          ports: [{containerPort: 4050, name: metrics}]
          readinessProbe: {httpGet: {path: /ready, port: metrics}, periodSeconds: 10, timeoutSeconds: 5}
          startupProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 60}
          # Fails if the main loop is stuck while Redis is reachable. After a Redis outage it reconnects within a
          # minute.
          livenessProbe: {httpGet: {path: /healthz, port: metrics}, periodSeconds: 20, timeoutSeconds: 10, failureThreshold: 6}
          volumeMounts: [{name: block-cache, mountPath: /var/lib/phlareweb}]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          resources: {requests: {cpu: "1", memory: 1Gi}, limits: {memory: 2Gi}}
      # 2 GiB of cached blocks, three times PHLARE_COMPACTION_JOB_BYTES for each of two jobs, and downloads in progress.
      # A worker sees only the node's free space, and is evicted if it exceeds this limit.
      volumes: [{name: block-cache, emptyDir: {sizeLimit: 10Gi}}]

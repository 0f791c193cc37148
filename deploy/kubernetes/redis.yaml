# A single Redis without persistence: when its pod moves, ingesters register again and clients retry their in-flight
# pushes. It needs a password, because not every cluster enforces the network policy below. With a managed Redis, omit
# this file and change PHLARE_REDIS_URL.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: redis
  labels: {app: redis}
spec:
  replicas: 1
  # Never run two at once: the processes would be split between them.
  strategy: {type: Recreate}
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 999, seccompProfile: {type: RuntimeDefault}}
      automountServiceAccountToken: false
      containers:
        - name: redis
          image: valkey/valkey:8.1-alpine
          command:
            - sh
            - -c
            - |
              case $REDISCLI_AUTH in ""|change-me) echo "Set REDIS_PASSWORD in the Secret." >&2; exit 1 ;; esac
              exec "$0" "$@" --requirepass "$REDISCLI_AUTH"
          env: [{name: REDISCLI_AUTH, valueFrom: {secretKeyRef: {name: secrets, key: REDIS_PASSWORD}}}]
          args: [valkey-server, --save, "", --appendonly, "no", --maxmemory, 1gb, --maxmemory-policy, noeviction,
            --dir, /tmp]
          ports: [{containerPort: 6379, name: redis}]
          readinessProbe: {exec: {command: [valkey-cli, ping]}, periodSeconds: 5, timeoutSeconds: 3}
          livenessProbe: {exec: {command: [valkey-cli, ping]}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          # maxmemory plus 50% for connections and output buffers.
          resources: {requests: {cpu: "1", memory: 1536Mi}, limits: {memory: 1536Mi}}
---
apiVersion: v1
kind: Service
metadata:
  name: redis
spec:
  selector: {app: redis}
  ports: [{port: 6379, targetPort: redis, name: redis}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: redis
spec:
  podSelector: {matchLabels: {app: redis}}
  ingress:
    - from: [{podSelector: {matchLabels: {app.kubernetes.io/part-of: phlareweb}}}]
      ports: [{port: 6379}]

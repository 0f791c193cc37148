apiVersion: apps/v1
kind: Deployment
metadata:
  name: web
  labels: {app: web}
spec:
  replicas: 2
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 20
      automountServiceAccountToken: false
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: web}}
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: web
          image: phlareweb
          # Raises its open file limit as far as the container runtime allows, and warns if that is too low.
          command: [python, -m, phlareweb.web_main, --host, 0.0.0.0, --port, "4040"]
          envFrom: [{configMapRef: {name: settings}}, {secretRef: {name: secrets}}]
          env:
            - {name: PHLARE_ROLE, value: web}
            - {name: PHLARE_BIND, value: 0.0.0.0}
            - {name: PHLARE_GRPC_BIND, value: 0.0.0.0}
          ports: [{containerPort: 4040, name: http}, {containerPort: 4317, name: grpc}]
          # Not ready until it has read the ring and loaded the kernels, which are compiled on a new kind of processor.
          # It stays ready while the ingesters reject pushes, so that queries and the pages that explain it are served.
          readinessProbe: {httpGet: {path: /ready/pages, port: http}, periodSeconds: 5, timeoutSeconds: 5}
          # The other probes do not use /ready: killing web processes does not fix a Redis outage.
          startupProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 5, timeoutSeconds: 30, failureThreshold: 60}
          livenessProbe: {httpGet: {path: /healthz, port: http}, periodSeconds: 10, timeoutSeconds: 10, failureThreshold: 6}
          # Delays SIGTERM, because requests still arrive while the endpoint is removed from the load balancer.
          lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          # 1.5Gi for requests, 2Gi for the processes that read large files, and the rest for code, caches and bodies.
          resources: {requests: {cpu: "1", memory: 1Gi}, limits: {memory: 5Gi}}
---
apiVersion: v1
kind: Service
metadata:
  name: web
spec:
  selector: {app: web}
  ports:
    - {port: 4040, targetPort: http, name: http}
    # Connections last half an hour. For an even load, balance the calls with a gRPC-aware proxy.
    - {port: 4317, targetPort: grpc, name: grpc, appProtocol: kubernetes.io/h2c}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: web
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: web}}

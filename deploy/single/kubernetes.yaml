# The whole database in one pod with one volume. Put in your image, then: kubectl apply -f deploy/single/kubernetes.yaml
# docs/how-to/deployment.md says how to sign in. For replicas and zones, use deploy/kubernetes instead.
apiVersion: v1
kind: Service
metadata:
  name: phlareweb
spec:
  selector: {app.kubernetes.io/name: phlareweb}
  # There is no other pod to turn to. While pushes are rejected, this one still serves queries and says why.
  publishNotReadyAddresses: true
  ports:
    - {port: 4040, targetPort: http, name: http}
    - {port: 4317, targetPort: grpc, name: grpc, appProtocol: kubernetes.io/h2c}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: phlareweb
spec:
  serviceName: phlareweb
  # Never more: each pod would be a separate database.
  replicas: 1
  selector: {matchLabels: {app.kubernetes.io/name: phlareweb}}
  template:
    metadata: {labels: {app.kubernetes.io/name: phlareweb}}
    spec:
      # The processes stop one after the other; the ingester may take PHLARE_LEAVE_TIMEOUT_SECONDS to write its blocks.
      terminationGracePeriodSeconds: 150
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001,
        fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: phlareweb
          image: registry.example/phlareweb:1
          env:
            # Every pod of the cluster can reach the Service.
            - {name: PHLARE_ACCESS_ENABLED, value: "1"}
            # Webhooks that tenants' admins add may not call internal addresses.
            - {name: PHLARE_RECEIVER_FORBIDDEN_NETWORKS, value: private}
          ports: [{containerPort: 4040, name: http}, {containerPort: 4317, name: grpc}]
          # No liveness probe: the container restarts its own processes, and a long WAL replay must not be killed.
          readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 5, timeoutSeconds: 5}
          volumeMounts: [{name: data, mountPath: /var/lib/phlareweb}]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          # 5Gi for each of two web processes at their budgets, and the rest for the ingesters, the worker and Redis.
          resources: {requests: {cpu: "1", memory: 2Gi}, limits: {memory: 12Gi}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 50Gi}}

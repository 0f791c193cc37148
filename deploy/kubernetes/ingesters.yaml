# One StatefulSet per zone, so that a zone can be restarted as a whole and its pods keep their names and disks. To add
# ingesters, raise the number of replicas equally in all zones.
apiVersion: v1
kind: Service
metadata:
  name: ingesters
spec:
  # Only provides the pod names: all traffic reaches an ingester through its queues.
  clusterIP: None
  selector: {app: ingester}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ingesters
spec:
  # Across all zones: two of three replicas must be available.
  maxUnavailable: 1
  selector: {matchLabels: {app: ingester}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ingester-zone-a
  labels: {app: ingester, zone: zone-a}
spec:
  serviceName: ingesters
  replicas: 1
  podManagementPolicy: Parallel
  # A rolling update would restart all zones at once; upgrade.sh deletes the pods zone by zone instead.
  updateStrategy: {type: OnDelete}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector: {matchLabels: {app: ingester, zone: zone-a}}
  template:
    metadata: {labels: {app: ingester, zone: zone-a}}
    spec:
      # PHLARE_LEAVE_TIMEOUT_SECONDS to upload, and 15 s to end its tasks and leave the ring.
      terminationGracePeriodSeconds: 75
      automountServiceAccountToken: false
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: topology.kubernetes.io/zone, operator: In, values: [zone-a]}]
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app: ingester}}
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001,
        fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: ingester
          image: phlareweb
          command: [python, -m, phlareweb.celery_main, worker, -n, $(PHLARE_INSTANCE_ID)@%h, -Q,
            "ingester.$(PHLARE_INSTANCE_ID),ingester.$(PHLARE_INSTANCE_ID).read", -P, solo, --without-gossip,
            --without-mingle, --without-heartbeat]
          envFrom: [{configMapRef: {name: settings}}, {secretRef: {name: secrets}}]
          env:
            - {name: PHLARE_ROLE, value: ingester}
            - {name: PHLARE_ZONE, value: zone-a}
            # ingester-zone-a-0 and so on: the same after every restart.
            - {name: PHLARE_INSTANCE_ID, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          ports: [{containerPort: 4050, name: metrics}]
          # No liveness probe: the process exits on fatal errors, a long WAL replay must not be killed, and killing
          # ingesters does not fix a Redis outage.
          readinessProbe: {httpGet: {path: /ready, port: metrics}, periodSeconds: 5, timeoutSeconds: 5}
          volumeMounts: [{name: data, mountPath: /var/lib/phlareweb}]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          resources: {requests: {cpu: "1", memory: 2Gi}, limits: {memory: 3Gi}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 50Gi}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ingester-zone-b
  labels: {app: ingester, zone: zone-b}
spec:
  serviceName: ingesters
  replicas: 1
  podManagementPolicy: Parallel
  # A rolling update would restart all zones at once; upgrade.sh deletes the pods zone by zone instead.
  updateStrategy: {type: OnDelete}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector: {matchLabels: {app: ingester, zone: zone-b}}
  template:
    metadata: {labels: {app: ingester, zone: zone-b}}
    spec:
      # PHLARE_LEAVE_TIMEOUT_SECONDS to upload, and 15 s to end its tasks and leave the ring.
      terminationGracePeriodSeconds: 75
      automountServiceAccountToken: false
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: topology.kubernetes.io/zone, operator: In, values: [zone-b]}]
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app: ingester}}
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001,
        fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: ingester
          image: phlareweb
          command: [python, -m, phlareweb.celery_main, worker, -n, $(PHLARE_INSTANCE_ID)@%h, -Q,
            "ingester.$(PHLARE_INSTANCE_ID),ingester.$(PHLARE_INSTANCE_ID).read", -P, solo, --without-gossip,
            --without-mingle, --without-heartbeat]
          envFrom: [{configMapRef: {name: settings}}, {secretRef: {name: secrets}}]
          env:
            - {name: PHLARE_ROLE, value: ingester}
            - {name: PHLARE_ZONE, value: zone-b}
            # ingester-zone-b-0 and so on: the same after every restart.
            - {name: PHLARE_INSTANCE_ID, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          ports: [{containerPort: 4050, name: metrics}]
          # No liveness probe: the process exits on fatal errors, a long WAL replay must not be killed, and killing
          # ingesters does not fix a Redis outage.
          readinessProbe: {httpGet: {path: /ready, port: metrics}, periodSeconds: 5, timeoutSeconds: 5}
          volumeMounts: [{name: data, mountPath: /var/lib/phlareweb}]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          resources: {requests: {cpu: "1", memory: 2Gi}, limits: {memory: 3Gi}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 50Gi}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ingester-zone-c
  labels: {app: ingester, zone: zone-c}
spec:
  serviceName: ingesters
  replicas: 1
  podManagementPolicy: Parallel
  # A rolling update would restart all zones at once; upgrade.sh deletes the pods zone by zone instead.
  updateStrategy: {type: OnDelete}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector: {matchLabels: {app: ingester, zone: zone-c}}
  template:
    metadata: {labels: {app: ingester, zone: zone-c}}
    spec:
      # PHLARE_LEAVE_TIMEOUT_SECONDS to upload, and 15 s to end its tasks and leave the ring.
      terminationGracePeriodSeconds: 75
      automountServiceAccountToken: false
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms:
              - matchExpressions: [{key: topology.kubernetes.io/zone, operator: In, values: [zone-c]}]
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app: ingester}}
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001,
        fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: ingester
          image: phlareweb
          command: [python, -m, phlareweb.celery_main, worker, -n, $(PHLARE_INSTANCE_ID)@%h, -Q,
            "ingester.$(PHLARE_INSTANCE_ID),ingester.$(PHLARE_INSTANCE_ID).read", -P, solo, --without-gossip,
            --without-mingle, --without-heartbeat]
          envFrom: [{configMapRef: {name: settings}}, {secretRef: {name: secrets}}]
          env:
            - {name: PHLARE_ROLE, value: ingester}
            - {name: PHLARE_ZONE, value: zone-c}
            # ingester-zone-c-0 and so on: the same after every restart.
            - {name: PHLARE_INSTANCE_ID, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          ports: [{containerPort: 4050, name: metrics}]
          # No liveness probe: the process exits on fatal errors, a long WAL replay must not be killed, and killing
          # ingesters does not fix a Redis outage.
          readinessProbe: {httpGet: {path: /ready, port: metrics}, periodSeconds: 5, timeoutSeconds: 5}
          volumeMounts: [{name: data, mountPath: /var/lib/phlareweb}]
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          resources: {requests: {cpu: "1", memory: 2Gi}, limits: {memory: 3Gi}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 50Gi}}
